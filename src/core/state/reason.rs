//! Reasons for which the state refuses commands, in alphabetical order.
//!
//! The texts can change at any time. Replicas store the names and the arguments, which change only
//! with a new feature level.

pub(crate) use hydrascale_machine::Reason;

/// Message for a suspended user.
pub const USER_SUSPENDED: &str = "the user is suspended: ask an administrator";

/// Message for a client whose key was created by a user who is suspended.
pub const AUTH_KEY_STOPPED: &str = "the user who created this auth key is suspended, or may no longer create it: ask an \
     administrator for a new key";

/// Message for a client whose device was deleted as stolen.
pub const DEVICE_STOLEN: &str = "this device was reported as lost or stolen: if it has been found, \
    ask an administrator to look it up in `reservations list` and run `reservations release`";

/// Message for a client or a caller of a suspended or deleted tailnet.
pub const TAILNET_CLOSED: &str =
    "this tailnet is suspended or deleted: ask the operator of the server";

hydrascale_machine::reasons! {
    access_duration_invalid(max) "the access duration must be between 1 second and {max}";
    access_reason_missing() "the reason is empty: explain why the access is needed";
    access_request_decided(id) "access request {id} was already decided, or has ended";
    access_request_not_found(id) "there is no access request {id}: see `access list`";
    access_request_waits(group)
        "you already have a pending request for {group}: see `access list`";
    access_requester_unlisted(group)
        "the user may no longer request {group}: deny the request, or change the requesters";
    account_of_suspended_person(id)
        "this account or its address belongs to user {id}, who was suspended: ask an \
         administrator to run `users restore`, or `reservations release` if that user is deleted";
    account_removed()
        "an administrator has suspended and removed this account, or has linked its user to another \
         account: sign in with that one, or ask an administrator to run `reservations release`";
    acme_data_too_long(max) "ACME data is longer than {max} bytes";
    acme_off() "ACME is off: set tls_letsencrypt_hostname, and run `certificate enable`";
    acme_order_outdated() "another replica has taken over the certificate order";
    address_changes_range(ip, range)
        "different policy rules apply to address {ip} because of the range or pool {range}: \
         choose another address, or use a credential with the permission policy_file";
    address_in_subnet(ip, route)
        "address {ip} is in the approved subnet {route}, where it may belong to another host: \
         choose another address, or use a credential with the permission policy_file";
    address_in_use(ip, id) "address {ip} is in use by node {id}: choose another";
    address_not_allowed(ip) "address {ip} is reserved or outside prefixes.v4: choose another";
    address_of_clients(ip, range)
        "address {ip} is in {range}, which Tailscale reserves for services inside its clients: \
         choose an address outside this range";
    address_of_service(ip, name) "address {ip} is in use by the service {name}: choose another";
    address_pool_invalid(pool) "ipPool {pool:?} is not an IPv4 network";
    address_pools_exhausted(pools)
        "failed to allocate IP: ipPool {pools} is full; ask an administrator to delete nodes or to \
         add a range to this ipPool in the policy";
    address_pools_outside_prefix(pools, prefix)
        "failed to allocate IP: ipPool {pools} is outside prefixes.v4 ({prefix}); ask an \
         administrator to correct the policy";
    addresses_exhausted(prefix)
        "failed to allocate IP: {prefix} is full; delete nodes or configure a wider prefix";
    addresses_outside_pools_exhausted(prefix)
        "failed to allocate IP: {prefix} is full apart from the ranges of ipPool in the policy; \
         delete nodes or configure a wider prefix";
    api_key_not_found(id) "API key not found: no id {id}";
    attribute_assigned(name)
        "attribute {name:?} was set by an administrator: ask an administrator to change it";
    audit_text_too_long(max) "an audit record field can be at most {max} bytes long";
    audited_command_incomplete() "the command or its audit entry is missing";
    auth_id_invalid() "auth id must be \"hskey-authreq-\" and 24 hex digits";
    auth_key_expired() "authkey expired";
    auth_key_invalid() "invalid pre auth key";
    auth_key_node_limit(max)
        "the auth key has reached its limit of {max} nodes: ask an administrator to delete one or \
         to raise preauth_keys.max_nodes";
    auth_key_not_found(id) "auth-key not found: no id {id}";
    auth_key_revoked() "authkey revoked";
    auth_key_stopped() "{AUTH_KEY_STOPPED}";
    auth_key_used() "authkey already used";
    auth_key_without_owner()
        "auth-key must be either tagged or owned by user: name a user or at least one tag";
    batch_nested() "batches cannot be nested";
    caller_approves_itself()
        "you cannot grant access to yourself, even with another account or a credential that you \
         created: ask another approver";
    caller_ended() "the credential used for this request has expired or was revoked";
    caller_from_leaver(id)
        "user {id} is suspended and may know the secret of this credential, so it cannot change that \
         user: use another credential";
    caller_is_limited(limit)
        "a credential without tags is not limited to its own nodes, keys and services, but the \
         caller is limited to [{limit}]: give the credential one of these tags";
    caller_lacks_role(role, rights)
        "this concerns a user with the role {role} and needs the permission {rights}, which the \
         caller lacks: use a credential that has it, or run the command on a replica";
    caller_lacks_scope(rights)
        "this needs the permission {rights}, which the caller lacks: use a credential that has \
         it, or run the command on a replica";
    caller_leaves_itself()
        "you cannot delete your own account or hand over what you created, even with a credential \
         that you created: ask another administrator";
    caller_lacks_tag(tag)
        "the caller cannot use {tag}: list the caller, or one of its tags, as an owner in \
         tagOwners";
    caller_not_approver(group)
        "only an approver of {group}, or a caller with the permission policy_file, can decide this";
    caller_not_reviewer(id) "only the reviewers of review {id} can do this, in their own sign-in";
    capver_not_u16(capver) "capver {capver} is not between 0 and 65535";
    capver_too_large(capver) "capver {capver} is above 65535";
    cli_login_code_in_use() "the code is in use: log in again";
    cli_login_not_found() "the command line login has expired or was used: log in again";
    cli_login_text_too_long(max) "a command line login field can be at most {max} bytes long";
    client_beyond_holder(id)
        "OAuth client {id} does not work, because the user who received its secret is suspended or \
         has lost its rights: ask an administrator to run `credentials take-over client:{id}`";
    client_secret_expired(id, max)
        "the secret of OAuth client {id} is older than {max} (max_lifetime.client_secret): run \
         `oauth-clients rotate`";
    command_of_cluster() "this command applies to the whole cluster: send it without --tailnet";
    credential_ended(entity)
        "{entity} is deleted, revoked, used up or expired: create a new credential";
    credential_not_found(kind)
        "there is no {kind} with this id, and nothing was created by one";
    credential_not_transferable(entity)
        "the secret of {entity} cannot be replaced: create a new credential, and revoke this one";
    derp_port_too_large(port) "derp_port {port} is above 65535";
    derp_sources_invalid() "the DERP sources are invalid or too large";
    device_stolen(name)
        "the device was reported as lost or stolen: if it has been found, ask an administrator to \
         run `reservations release {name}`";
    disco_key_invalid() "disco key is not 32 bytes";
    dns_profile_not_found(target) "{target:?} has no DNS profile: see `dns profiles list`";
    dns_profile_without_target() "a DNS profile needs a target: write group:NAME or tag:NAME";
    dns_record_not_found()
        "no such DNS record was added; `dns list` shows the source of each record";
    dns_records_changed(version)
        "the DNS records have changed to version {version}; read them again";
    dns_settings_too_long(max)
        "the DNS settings would have more than {max} bytes: delete some domains";
    duration_zero(field) "{field} is 0: set a positive duration";
    endpoint_invalid(address) "endpoint {address:?} is not an address and a port";
    endpoint_type_too_large(kind, addr) "endpoint type {kind} of {addr} is above 255";
    entity_invalid()
        "invalid credential id: write a kind and an id, such as api-key:3, auth-key:7 or \
         client:0123456789ab";
    entry_full() "the log entry has used its entry_steps budget: try again";
    federated_claim_invalid(name)
        "invalid claim rule {name:?}: names must be unique, sorted, and not iss, aud or sub";
    federated_field_empty(field) "{field} of a federated identity must not be empty";
    federated_identity_changed(id) "federated identity {id} was changed in the meantime: try again";
    federated_identity_open(issuer, remedy)
        "the rules could admit outsiders who have a token from {issuer}: {remedy}, or add a claim \
         rule for the ID of your organization";
    federated_identity_without_secret(id)
        "federated identity {id} has no secret: update its rules instead";
    federated_token_expired() "the ID token has expired: request a new one";
    funnel_address_invalid(text) "the Funnel address {text:?} is not an IP address";
    funnel_records_invalid(name, max)
        "the records of {name:?} need a DNS name and at most {max} IP addresses";
    group_not_requestable(name) "{name:?} cannot be requested: see `access groups list`";
    guest_is_member(id)
        "user {id} has this address and is no guest: give that user an end date with `users \
         set-end`, or invite another address";
    guest_suspended(id) "user {id} is suspended: run `users restore` first";
    guest_without_end() "a guest always has an end date: give a later one instead";
    home_derp_too_large(home) "home_derp {home} is above 65535";
    hostinfo_invalid()
        "Hostinfo is not understood: it is not valid JSON, or a field has the wrong type";
    hostinfo_not_object() "Hostinfo is not a JSON object";
    hostinfo_too_long(length, max) "Hostinfo of {length} bytes is longer than the allowed {max}";
    import_address_taken(id) "an address belongs to node {id}";
    import_changes_suspension() "an import cannot change a suspension";
    import_field_invalid(field) "the field {field} is invalid";
    import_id_not_allowed(id) "the id {id} was already assigned, or is too large";
    import_id_taken() "the id belongs to another machine";
    import_identity_taken(id) "the identity belongs to user {id}";
    import_key_without_owner() "the key has neither a user nor tags";
    import_key_zero() "the machine key or the node key is zero";
    import_name_not_lower_case() "the name of a node must be in lower case";
    import_name_taken(id) "the name belongs to node {id}";
    import_node_key_taken(id) "the node key belongs to node {id}";
    import_node_owner_invalid() "a node must have either a user or tags";
    import_node_without_address() "the node has no address";
    import_noise_key_in_use()
        "the Noise key cannot be replaced: the cluster has nodes or secrets that depend on it";
    import_outdated() "the tailnet was changed during the import: repeat the import";
    import_row_invalid() "the row cannot be decoded";
    import_tags_unsorted() "the tags are not sorted and unique";
    import_user_unnamed() "the user has neither a name nor a valid provider id";
    imported_credential_not_found() "imported credential not found";
    inventory_name_invalid(name)
        "invalid name {name:?}: use up to 32 letters and digits, other than node, ip, self and custom";
    inventory_not_found(name) "there is no inventory {name:?}: see `inventories list`";
    inventory_source_differs(name)
        "the inventory {name} has another source: import under another name, or delete it first";
    inventory_without_provider(name)
        "the inventory {name} comes from a file: run `nodes posture import` again";
    invitation_account_taken()
        "this account already belongs to a user of this network: accept the invitation with another";
    invitation_invalid(max)
        "an invitation needs one email address, and at most {max} groups that start with group:";
    invitation_not_accepted()
        "this address was invited as a guest: open the link of the invitation first, or ask an \
         administrator for a new link, or to delete the guest";
    invitation_not_valid()
        "this account has no valid invitation: ask the person who invited you for a new one";
    key_hash_invalid(prefix, length) "hash of key {prefix} has {length} bytes instead of 32";
    key_prefix_invalid() "key prefix is not 12 hex digits";
    key_prefix_taken(prefix)
        "a key with prefix {prefix} already exists: try again";
    label_invalid(name)
        "given name is not a valid DNS label: {name:?}; use letters, digits and dashes, with no \
         dash at either end";
    label_reserved_multicast(label)
        "node name {label:?} is reserved: it is the domain of multicast DNS; choose another";
    label_reserved_number(label)
        "node name {label:?} is reserved: programs read it as an IPv4 address; choose another";
    label_reserved_own_host(label)
        "node name {label:?} is reserved: every host resolves it to itself; choose another";
    label_reserved_proxy(label)
        "node name {label:?} is reserved: clients take their proxy settings from a host with this \
         name; choose another";
    label_reserved_record(label)
        "node name {label:?} is reserved: a DNS record or the configuration uses this name; choose another";
    label_reserved_router(label)
        "node name {label:?} is reserved: Windows uses a host with this name as a router; choose \
         another";
    label_reserved_service(label)
        "node name {label:?} is reserved: the service svc:{label} has this name; choose another";
    label_reserved_unresolvable(label)
        "node name {label:?} is reserved: resolvers answer that it does not exist; choose another";
    label_too_long(length, max)
        "given name is not a valid DNS label: it is {length} bytes long, and the limit is {max}";
    last_tag_removed() "cannot remove all tags from node: name at least one";
    leftover_must_end(entity)
        "{entity} cannot be handed over: it is also listed to be revoked, or it acts as the user";
    leftover_undecided(entity, kind)
        "the user leaves {entity} behind: revoke it or hand it over, either by this id or by its \
         kind ({kind})";
    leftover_unknown(text)
        "{text:?} is not \"all\", a kind such as node or client, or something that the user owns \
         or created";
    lifetime_too_long(max, setting)
        "a key can be valid for at most {max} ({setting}): request an earlier expiry";
    limit_excludes(subject, limit)
        "{subject} is outside the limit of this credential, which is [{limit}]: use a credential \
         without such a limit";
    limit_excludes_service(name, limit)
        "{name} needs tags within the limit of this credential, which is [{limit}]: use such tags, \
         or a credential without a limit";
    limit_keeps_approval()
        "a credential that is limited to users or tags cannot create a preapproved key for a \
         user: leave out preapproved";
    limit_keeps_expiry(id)
        "node {id} has a key expiry, which a credential that is limited to users or tags cannot \
         undo: ask an administrator";
    limit_keeps_name(id)
        "node {id} was named by an administrator, which a credential that is limited to users or \
         tags cannot undo: ask an administrator";
    limit_keeps_refusal(id, name)
        "node {id} is refused as a host of {name}, which a credential that is limited to users or \
         tags cannot undo: ask an administrator to run `services reset`";
    limit_keeps_revocation(id)
        "node {id} has lost its approval, which a credential that is limited to users or tags \
         cannot undo: ask an administrator";
    limit_keeps_suspension(id)
        "node {id} belongs to a suspended user, which a credential that is limited to users or \
         tags cannot undo: ask an administrator";
    limit_keeps_withdrawal(id, route)
        "the route {route} of node {id} was withdrawn, which a credential that is limited to users \
         or tags cannot undo: leave out the routes that overlap it, or ask an administrator to \
         approve it";
    limit_keeps_withdrawal_of_owner(route, owner)
        "an administrator has withdrawn the route {route} from a node of {owner}, which a \
         credential that is limited to users or tags cannot undo on another node: ask an \
         administrator to run `nodes approve-routes`";
    link_needed() "this API key is not a sign-in link: create one with `apikeys link`";
    link_target_has_created(id, entity)
        "the account belongs to user {id}, who has created {entity}: delete that, or hand it over";
    link_target_suspended(id)
        "the account belongs to user {id}, who is suspended: run `users restore` first";
    link_without_email() "the user has no e-mail address: name the account with --subject";
    lock_enabled() "Tailnet Lock is already enabled";
    lock_full() "the lock has too many updates: run `tailscale lock disable`, then `init` again";
    lock_init_outdated()
        "another `tailscale lock init` ran in the meantime: see `tailscale lock status`";
    lock_key_untrusted()
        "the signing key is not trusted: sign on a node that `tailscale lock status` lists";
    lock_locks_out() "Tailnet Lock would lock out this node: run `tailscale lock init` again";
    lock_message_malformed() "not a supported Tailnet Lock message in canonical CBOR";
    lock_not_enabled() "Tailnet Lock is not enabled: run `tailscale lock init`";
    lock_secret_public() "a disablement secret was used before and is public: generate new ones";
    lock_secret_wrong() "the disablement secret does not belong to this lock";
    lock_signature_forged() "a signature does not match its key";
    lock_update_applied() "invalid update: it is already applied";
    lock_update_empty() "invalid update: it changes nothing";
    lock_update_genesis_invalid()
        "invalid update: the first one must be a checkpoint without a parent";
    lock_update_key_count_invalid() "invalid update: a lock needs 1 to 512 keys";
    lock_update_key_exists() "invalid update: its key is already in the lock";
    lock_update_key_unknown() "invalid update: its key is not in the lock";
    lock_update_keys_invalid() "invalid update: it must list keys, each of them once";
    lock_update_metadata_too_long() "invalid update: a key has more than 512 bytes of metadata";
    lock_update_of_other_lock() "invalid update: it belongs to another lock";
    lock_update_outdated() "the trusted keys were changed in the meantime: try again";
    lock_update_outvoted()
        "the update has too few votes to replace earlier ones: add signatures with `tailscale \
         lock revoke-keys --cosign`, or use `tailscale lock remove`";
    lock_update_secrets_invalid()
        "invalid update: a lock needs 1 to 32 different disablement secrets";
    lock_update_signers_invalid() "invalid update: it must be signed, once by each signer";
    lock_update_votes_invalid() "invalid update: a key needs 1 to 4096 votes";
    login_approved(auth_id, node) "login {auth_id} was already approved as node {node}";
    login_exists(auth_id) "login {auth_id} already exists: start a new login";
    login_expiry_in_past() "expiry is in the past: specify a later time, or omit it";
    login_not_found(auth_id)
        "login {auth_id:?} not found: it has expired or was never started; log in again";
    login_rejected(auth_id) "login {auth_id} was rejected: log in again";
    login_superseded(auth_id)
        "login {auth_id} was replaced by a newer one: use the link that the device shows now";
    machine_key_ambiguous()
        "machine key maps to ambiguous node ownership: delete the nodes of this device that are \
         not in use";
    machine_key_invalid() "machine key is not 32 bytes, or zero";
    machine_mismatch() "node exists with a different machine key";
    map_stream_outdated(node_id) "node {node_id} has a newer map stream on another replica";
    name_invalid() "invalid name: write user:NAME, host:NAME, address:IP, account:ISSUER/SUBJECT or device:KEY";
    name_not_reserved(name) "{name:?} is not reserved: see `reservations list`";
    name_reserved(name, holder)
        "{name} is reserved for its former holder, {holder}: choose another, or ask an \
         administrator with the permission policy_file to run `reservations release {name}`";
    name_used_by_dns(name)
        "a DNS record, a name server or the configuration uses {name}: choose another, or use a \
         credential with the permission dns";
    name_used_by_policy(name)
        "the policy uses {name}, so its rules would apply to the new holder: choose another, or \
         use a credential with the permission policy_file";
    node_ids_exhausted() "no node ids are left";
    node_key_expired() "node key expired: log in again";
    node_key_extended() "extending key is not allowed";
    node_key_foreign() "the node key is already in use on this server: log in again with a new key";
    node_key_invalid() "node key is not 32 bytes, or zero";
    node_key_of_other_owner(id)
        "node key belongs to node {id} of another owner: register with a new node key";
    node_logged_out() "node not found: it is already logged out";
    node_name_taken(given_name, id)
        "node name is not unique: {given_name:?} is in use by node {id}; choose another";
    node_not_found(id) "node not found: no id {id}";
    node_not_registered() "node not found: register with an auth key";
    noise_key_resealed()
        "the Noise key was resealed in the meantime: see `cluster status`, then try again";
    noise_key_too_short() "noise_private_key has fewer than 32 bytes";
    oauth_client_kind_fixed(id)
        "key {id} cannot change between OAuth client and federated identity: create a new one";
    oauth_client_not_found(id) "OAuth client {id} not found";
    object_ids_exhausted(end)
        "in a cluster with several tailnets, the ids of this tailnet's users and nodes must stay \
         below {end}";
    operation_too_large(operation, budget, usage, limit)
        "{operation} exceeds the {budget} budget: usage {usage}, limit {limit}; change fewer \
         objects at once";
    owner_suspended() "this device belongs to a suspended user: ask an administrator";
    pepper_invalid(length) "secret_pepper has {length} bytes instead of 32";
    person_needed() "only a signed-in user can request access: sign in with `hydrascale login`";
    policy_author_too_long() "the author's name is too long";
    policy_changed() "the policy was changed in the meantime: try again";
    policy_too_long(length, max)
        "the policy is {length} bytes long, and the limit is {max}: shorten it";
    policy_version_outdated(version)
        "the policy was changed in the meantime: version {version} is current; review it and set \
         yours again";
    prefix_invalid(field, text)
        "{field} {text:?} is not a prefix of the right address family, such as 100.64.0.0/10";
    prefixes_empty() "ipv4_prefix and ipv6_prefix are empty: set at least one";
    provider_id_empty() "provider_id is empty: an OIDC user needs <issuer>/<subject>";
    provider_id_invalid(max)
        "provider_id is not <issuer>/<subject> in at most {max} printable characters";
    provider_id_of_local_user() "a local user has no provider id: set the provider to \"oidc\"";
    provider_id_taken(provider_id) "user already exists: provider id {provider_id:?}";
    provider_unknown(other) "provider {other:?} is neither \"\" nor \"oidc\"";
    provider_user_renamed() "cannot edit OIDC user: rename it at the identity provider";
    prune_too_soon() "nodes can be pruned only after at least 1d offline: choose a longer period";
    quota_exceeded(name, max)
        "the tailnet's quota {name} is {max}, and this would exceed it: delete something, or ask \
         the operator of the server to raise it";
    quota_too_low(name, min) "the quota {name} must be at least {min}";
    refused_client_invalid(max)
        "a refused client needs a machine key, and printable strings of at most {max} bytes";
    region_id_too_large(wanted) "wanted_region_id {wanted} is above 65535";
    region_ids_exhausted() "no DERP region ids are left";
    relay_hostname_empty() "relay hostname is empty: set derp.public_host";
    relay_key_invalid(length) "relay public_key has {length} bytes instead of 32";
    replica_incarnation_outdated(id, incarnation, stated_incarnation)
        "replica {id} reports incarnation {stated_incarnation} but has already run as \
         {incarnation}: its data directory is an old copy, or another process is using its id; \
         join again with an empty data directory";
    replica_not_announced(id, incarnation, stated_incarnation)
        "replica {id} runs as incarnation {incarnation}, not {stated_incarnation}: announce it \
         first";
    replica_not_found(id) "replica {id} is not known";
    replica_removed(id) "replica {id} was removed: move its data directory aside and join again";
    report_outdated(id) "node {id} has changed since it sent this report";
    requestable_group_as_selector(name)
        "{name} can be requested, so its members cannot be requesters or approvers: name a group \
         that cannot be requested";
    requestable_group_invalid(name)
        "invalid group {name:?}: write group:NAME for a group that the policy file defines";
    requested_expiry_in_past() "requested expiry is in the past: log the node out instead";
    restart_check_outdated() "a replica has started during the check: try again";
    restart_locked(id) "replica {id} holds the restart lock: try again when it has restarted";
    restore_in_progress() "another restore of this tailnet is being applied: try again shortly";
    restore_of_other_tailnet()
        "the backup is not from this cluster or one that it was restored from: use `export` and \
         `import` to move a tailnet between clusters";
    restore_part_invalid(number) "part {number} of the restore is invalid";
    restore_replaced() "the restore timed out, or another one replaced it: start it again";
    restore_tailnet_exists(id) "tailnet {id} already exists: start the restore again";
    restore_too_large(max)
        "the restore changes more than {max} bytes: restore the backup into a new cluster";
    review_duration_invalid() "a review must be due within 91 days";
    review_finished(id) "review {id} is finished, and cannot be changed";
    review_item_decided(number) "another reviewer has decided item {number}: ask them to change it";
    review_item_not_found(id, number) "review {id} has no item {number}";
    review_not_found(id) "there is no review {id}";
    review_not_repeating(id) "no review follows review {id}";
    review_of_own_access(number)
        "item {number} is your own access: leave it to another reviewer";
    review_too_large(items, bytes)
        "a review can have at most {items} items and {bytes} bytes: split it into several";
    review_undecided(id, count) "review {id} cannot be finished yet; undecided items: {count}";
    review_without_subject() "a review needs a subject, such as group:ops, tag:db or role:admin";
    reviewer_inactive(id) "user {id} is suspended or deleted: name another reviewer";
    reviewers_invalid(max) "a review needs between 1 and {max} reviewers";
    role_number_unknown(role) "there is no user role with number {role}";
    role_unknown() "role is not a known user role";
    route_inside_tailnet(route)
        "route {route} lies inside the prefixes of the tailnet, so its approval needs the \
         permission policy_file: ask an administrator";
    route_invalid(text) "route {text:?} is not a prefix such as 10.0.0.0/24";
    routes_owner_changed(id) "the owner was changed in the meantime: check node {id} again";
    routes_policy_changed(id) "the policy was changed in the meantime: check node {id} again";
    routes_set_by_administrator(id)
        "an administrator has set the routes in the meantime: check node {id} again";
    scim_group_not_found(id) "Group \"{id}\" not found";
    scim_name_invalid(attribute, max)
        "{attribute} must have 1 to {max} bytes and no control characters";
    scim_provider_invalid() "the provider has no valid name";
    scim_user_outdated() "the user was changed at the same time; try again";
    scim_user_too_long(max) "the limit of {max} bytes in a user is exceeded; provision fewer";
    scim_user_without_id() "the SCIM user has no id";
    scim_value_taken(attribute, value) "{attribute} \"{value}\" is already in use";
    secret_confirms_itself(entity)
        "the secret of {entity} cannot be confirmed by that credential or one created with it: \
         use another credential";
    secret_not_exposed(entity)
        "no former user knows the secret of {entity}: there is nothing to confirm";
    serial_numbers_invalid(max, bytes)
        "a node can report at most {max} serial numbers, of {bytes} ASCII characters each";
    serial_numbers_missing(id)
        "node {id} reports no usable serial number, or has just changed it: see `nodes show`";
    service_address_invalid(text)
        "invalid address {text:?}: a service has one IPv4 and one IPv6 address, such as 100.64.0.9";
    service_address_not_allowed(ip)
        "address {ip} is reserved or outside the prefixes of the tailnet: choose another";
    service_exists(name)
        "the service {name} already exists: choose another name, or update the service";
    service_host_untagged(id)
        "node {id} belongs to a user, and only tagged nodes can host services: give it a tag";
    service_name_invalid(name)
        "invalid service name {name:?}: use svc: followed by up to 63 lowercase letters, digits \
         and dashes, with no dash at either end";
    service_name_of_node(name, id)
        "the DNS name of {name} belongs to node {id}: choose another name, or rename the node";
    service_name_reserved(name)
        "the DNS name of {name} is reserved or belongs to a DNS record: choose another name";
    service_not_found(name) "there is no service {name:?}: see `services list`";
    service_port_invalid(text)
        "invalid port {text:?}: write tcp:443 or udp:5000-5010, or do-not-validate alone";
    service_report_too_long(max, max_bytes)
        "a node can advertise at most {max} services in {max_bytes} bytes: remove some";
    service_too_long(max) "a service can have at most {max} bytes: shorten its annotations";
    setting_beyond_limit(key, value, limit)
        "cannot set {key} to {value}: the operator's limit is {limit}; choose a value that is at \
         least as strict, or ask the operator of the server to run `settings set {key} VALUE \
         --limit`";
    setting_limit_unknown(key)
        "the replicas have not agreed on the limit of {key}: ask the operator of the server to set \
         the same value in all configuration files";
    setting_of_all_nodes(key)
        "{key} affects all nodes: use a credential that is not limited to users or tags";
    setting_of_operator(key) "only an operator can change {key}: ask the operator of the server";
    setting_out_of_range(key, value) "{value} is out of range for the setting {key}";
    setting_unknown(key) "unknown setting {key:?}: see `settings get`";
    sign_in_details_invalid(max) "sign-in details are required and can be at most {max} bytes long";
    sign_in_not_found() "the sign-in was used or has expired: sign in again";
    sign_in_of_other_account() "the sign-in belongs to another account";
    ssh_destination_limit()
        "too many SSH logins are waiting for approval on this owner's nodes: try again later";
    ssh_local_user_invalid(max) "the local user must be a name of at most {max} bytes";
    ssh_login_approved(auth_id) "login {auth_id} was already approved";
    ssh_pair_limit()
        "too many SSH logins to that node are waiting for approval: have them approved or \
         rejected, or try again later";
    ssh_source_limit()
        "too many of your SSH logins are waiting for approval: have them approved or rejected, or \
         try again later";
    ssh_tailnet_limit()
        "too many SSH logins are waiting for approval in this network: try again later";
    stored_bytes_exceeded(command, table, added, usage, max)
        "the tailnet's quota stored_bytes is {max}, and {command} would raise the usage to {usage} \
         by adding {added} bytes to {table}: delete something, or ask the operator to raise the quota";
    stored_provider_too_large(max)
        "the settings of the identity provider exceed {max} bytes: allow groups instead of users";
    stored_share_exceeded(owner, usage, max)
        "the nodes of {owner} would use {usage} bytes, but their share of the tailnet's quota \
         stored_bytes is {max}: delete some of them, or ask the operator to raise the quota";
    stream_name_invalid(name)
        "invalid name {name:?}: use up to 63 lowercase letters, digits and dashes";
    stream_not_found(name) "there is no log stream {name:?}";
    stun_port_invalid(stun_port) "stun_port {stun_port} is not between -1 and 65535";
    subscription_unknown(name) "unknown subscription {name}";
    successor_invalid(id) "user {id} cannot take over: choose another user, who is not suspended";
    suspension_source_unknown() "the suspension has no known source";
    state_changed() "the state was changed in the meantime: try again";
    tag_not_lower_case(tag) "tag should be lowercase: {tag:?}";
    tag_retired(tag)
        "{tag} has been removed from tagOwners, so no new node can have it: ask an administrator \
         to add it to the policy again, or use other tags";
    tag_with_space(tag) "tags must not contain spaces: {tag:?}";
    tag_without_name(tag) "tag must have a name after 'tag:': {tag:?}";
    tag_without_prefix(tag) "tag must start with the string 'tag:': {tag:?}";
    tagged_node_without_user() "a tagged node has no user: log it in again as that user";
    tags_not_owned_by_key(tags)
        "requested tags [{tags}] are invalid or not permitted: tagOwners in the policy must list \
         a tag of the auth key for each";
    tags_not_owned_by_user(tags)
        "requested tags [{tags}] are invalid or not permitted: tagOwners in the policy must list \
         the user for each";
    tags_not_permitted(tags) "requested tags [{tags}] are invalid or not permitted";
    tags_withheld(tags)
        "requested tags [{tags}] are invalid or not permitted: the creator of this auth key may \
         not assign them; use a key with these tags";
    tailnet_closed() "{TAILNET_CLOSED}";
    tailnet_domain_invalid(domain, max)
        "the base domain {domain:?} is invalid: it must be a DNS name of at least two labels and \
         at most {max} bytes";
    tailnet_domain_overlaps(domain, other)
        "the base domain {domain} overlaps {other}, which belongs to another tailnet: choose one \
         that neither contains it nor lies inside it";
    tailnet_entry_too_long(max)
        "the settings of the tailnet would have more than {max} bytes: allow groups or domains \
         instead of individual users";
    tailnet_exists() "the tailnet already exists: join this replica to it instead";
    tailnet_missing() "the tailnet does not exist yet";
    tailnet_name_invalid(name)
        "the name {name:?} is invalid: it must start with a letter, and have at most 63 letters, \
         digits and inner hyphens";
    tailnet_name_not_reserved(name) "the name {name} is not reserved: see `tailnets reserved`";
    tailnet_name_reserved(name)
        "the name {name} belonged to a deleted tailnet and is reserved: choose another name, or run \
         `tailnets release {name}`";
    tailnet_name_taken(name)
        "{name} is a current or former name of another tailnet, which may be deleted: see \
         `tailnets list`, and choose another name";
    tailnet_names_too_many(count, max)
        "{count} names of deleted tailnets are reserved, and the limit is {max}: release some with \
         `tailnets release`";
    tailnet_not_found(id) "there is no tailnet {id}: see `tailnets list`";
    tailnet_not_initialised() "the tailnet does not exist yet: run `hydrascale cluster init`";
    tailnet_provider_admits_all()
        "specify at least one domain, user or group that may sign in to the tailnet";
    tailnet_renamed_too_often(max)
        "the tailnet already has {max} former names, which clients may still use: keep its name, \
         or return to a former one";
    tailnets_too_many()
        "the cluster has no room for more tailnets: remove some with `tailnets delete --now`";
    text_character_invalid(c, text)
        "text contains invalid character: {c} in {text:?}; leave it out";
    text_too_long(length, max) "text of {length} bytes is longer than the allowed {max}";
    token_refresh_outdated() "the token refresh is outdated";
    too_many_access_requests(max)
        "a user can have at most {max} access requests, including those that ended in the last \
         day: try again later";
    too_many_access_selectors(max)
        "a group can have at most {max} requesters and {max} approvers: list a group instead";
    too_many_alarms(max, max_bytes) "there can be at most {max} alarms of {max_bytes} bytes";
    too_many_attributes(max, max_bytes)
        "a node can have at most {max} such attributes of {max_bytes} bytes in total: delete some";
    too_many_claim_rules(max) "too many claim rules: the limit is {max}";
    too_many_cli_logins() "too many command line logins are pending: try again later";
    too_many_dns_challenges() "too many DNS challenges are pending; try again in ten minutes";
    too_many_dns_profiles(max) "there can be at most {max} DNS profiles: delete one first";
    too_many_dns_records(count, max) "too many DNS records ({count}): the limit is {max}";
    too_many_endpoints(length, max)
        "too many endpoints ({length}): the limit is {max} per node";
    too_many_funnel_names(max) "Funnel can publish at most {max} names";
    too_many_inventories(max, bytes)
        "there can be at most {max} inventories, whose settings have up to {bytes} bytes";
    too_many_key_scopes(count, max)
        "the API key has {count} scopes, but the limit is {max}: name one tag that owns the others";
    too_many_links(max) "a command can link at most {max} users";
    too_many_oauth_clients(max)
        "there are already {max} OAuth clients and federated identities: delete one first";
    too_many_predecessors(caller, count, max)
        "{caller} descends from {count} recently deleted credentials, and the limit is {max}: \
         create the new one with another credential, and rotate at most once an hour";
    too_many_requestable_groups(max) "at most {max} groups can be requestable: delete one";
    too_many_reviews(reviews, items)
        "at most {reviews} reviews with {items} items can be stored: cancel an unfinished one";
    too_many_routes(routes, max) "too many routes ({routes}): the limit is {max}";
    too_many_scim_groups(max) "the limit of {max} groups is exceeded; provision fewer";
    too_many_scim_logins(max)
        "{max} other accounts have the same sub or oid claim; give each account its own at the provider";
    too_many_scim_members(max)
        "the limit of {max} members in all groups is exceeded; provision fewer";
    too_many_scim_users(max) "the limit of {max} users is exceeded; provision fewer";
    too_many_scopes(max) "too many scopes: the limit is {max}";
    too_many_pruned_nodes(max) "one request can prune at most {max} nodes: send several";
    too_many_service_hosts(max)
        "a service can have at most {max} approved or refused hosts: use autoApprovers";
    too_many_service_ports(max) "a service can have at most {max} ports: use ranges";
    too_many_services(max) "there can be at most {max} services: delete one first";
    too_many_streams(max, bytes) "there can be at most {max} log streams, of {bytes} bytes each";
    too_many_tags(length, max) "too many tags ({length}): the limit is {max}";
    too_many_webhooks(max) "there can be at most {max} webhooks: delete one first";
    transaction_part_invalid(name) "{name} cannot be part of a transaction";
    transaction_too_large(count) "these {count} changes are too much at once: apply them in parts";
    undo_address_taken(address, id)
        "address {address} now belongs to node {id}: change its address or delete it first";
    undo_changed_later() "it was changed again later: undo that change first";
    undo_device_registered(id) "the device has registered again as node {id}, and no longer uses this one: keep the new node";
    undo_empty() "there is nothing to undo";
    undo_name_taken(name, id) "the name {name} now belongs to node {id}: rename that node first";
    undo_node_pending(id) "node {id} is still being changed: try again shortly";
    undo_object_deleted() "it was deleted later: restore it first";
    undo_object_gone() "it was deleted permanently";
    undo_outdated() "a change was undone or became permanent in the meantime: try again";
    undo_policy_gone(version)
        "policy version {version} is no longer in the history: set it from a file or a backup";
    undo_user_deleted(id) "user {id} is deleted: restore the user first";
    undo_user_deprovisioned() "SCIM has deactivated or removed the account: provision it again first";
    undo_user_has_keys(id) "user {id} has keys, which could not be restored: revoke them first";
    undo_user_suspended(id) "user {id} is suspended or off-boarded";
    undo_value_invalid() "the stored value cannot be read: restore it from a backup";
    user_has_node_on_device(id) "that user already has node {id} on this device: delete it first";
    user_has_nodes(id) "user not empty: node(s) found, for example node {id}";
    user_is_guest(id)
        "user {id} is a guest, who cannot have a role, request access or be linked: to give other \
         groups, run `users invite` again";
    user_name_character_invalid(c, name) "username contains invalid character: {c} in {name:?}";
    user_name_start_invalid(name) "username must start with a letter: {name:?}";
    user_name_taken(name) "user already exists: {name:?}; choose another name";
    user_name_too_short(name) "username must be at least 2 characters long: {name:?}";
    user_nodes_being_deleted(id) "the nodes of user {id} are still being deleted: try again shortly";
    user_name_with_two_ats(name) "username cannot contain more than one '@': {name:?}";
    user_node_limit(max)
        "the user has reached their limit of {max} nodes: ask an administrator to delete one or \
         to raise node.max_per_user";
    user_not_found(id) "user not found: no id {id}";
    user_suspended() "{USER_SUSPENDED}";
    webhook_not_found(id) "webhook {id} not found";
}
