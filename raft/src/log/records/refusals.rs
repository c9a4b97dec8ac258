//! Reasons for which changes of the records are refused, in alphabetical order.
//!
//! The texts can change at any time. Replicas store the names and the arguments, which change only
//! with a new feature level.

hydrascale_machine::reasons! {
    already_replaced(old, with)
        "replica {with} takes the place of replica {old} already: to let another take it, run \
         `cluster remove {with}` first";
    authority_missing() "the cluster has not recorded its authority yet";
    cluster_exists(cluster_id) "this is cluster {cluster_id} already";
    join_during_rotation()
        "the cluster's certificate authority is being replaced: `cluster status` shows when that \
         is done; make a new token then";
    not_a_spare(replica_id) "replica {replica_id} is not a spare";
    not_a_voter(replica_id) "replica {replica_id} has no vote to take over";
    operation_unknown() "this build does not know the requested change";
    repair_limit(name, max)
        "replica {name} has rejoined {max} times within a day: check its disk, and then run \
         `cluster replace` for it";
    repair_off(replica_id) "replica {replica_id} has turned repairs off (cluster.auto_repair)";
    repair_running(replica_id) "the repair of replica {replica_id} has not ended yet";
    replaces_another(with, another)
        "replica {with} takes the place of replica {another} already, and of no other";
    replaces_itself(old) "replica {old} cannot take its own place";
    reseal_during_rotation()
        "the certificate authority is being replaced: try again when `cluster status` says no \
         more of it";
    reseal_outdated()
        "the authority's key was resealed meanwhile: see `cluster status`, then try again";
    revoked_token_used(id, joined)
        "join token {id} was used by replica {joined} already: to be rid of that one, run \
         `cluster remove {joined}`";
    rotation_after_join(newest_join)
        "replica {newest_join} has used its join token meanwhile: try again when it is a member";
    rotation_key_outdated() "the authority's key was resealed meanwhile: try again";
    token_authority_outdated()
        "the cluster's certificate authority was replaced meanwhile: make a new token";
    token_exists(id) "join token {id} exists already";
    token_expired(id) "join token {id} has expired";
    token_expiry_in_past() "the join token would be expired from the start";
    token_replaces_voter(id, replaced)
        "join token {id} gives the place of replica {replaced}, which votes: join without \
         `--non-voting` (`cluster.non_voting`), and run `cluster demote` then";
    token_revoked(id) "join token {id} was revoked";
    token_secret_wrong(id) "the secret of join token {id} is wrong";
    token_stopped(id)
        "join token {id} was created by a user who is suspended, or with a key that was revoked as \
         stolen: create another";
    token_unknown(id) "join token {id} is unknown";
    token_used(id, joined) "join token {id} was used by replica {joined} already";
    too_many_tokens(max) "{max} join tokens exist, the most that are kept";
    was_removed(replica_id) "replica {replica_id} was removed for good";
}
