-- Tables of headscale 0.29. At its start it compares the columns with their types and defaults, and
-- the exact text of each index.
CREATE TABLE migrations (id text PRIMARY KEY);
CREATE TABLE database_versions (id integer PRIMARY KEY, version text NOT NULL, updated_at datetime);
CREATE TABLE users (
    id integer PRIMARY KEY AUTOINCREMENT, name text, display_name text, email text,
    provider_identifier text, provider text, profile_pic_url text,
    created_at datetime, updated_at datetime, deleted_at datetime);
CREATE TABLE pre_auth_keys (
    id integer PRIMARY KEY AUTOINCREMENT, key text, prefix text, hash blob,
    user_id integer REFERENCES users (id) ON DELETE SET NULL,
    reusable numeric, ephemeral numeric DEFAULT false, used numeric DEFAULT false, tags text,
    expiration datetime, created_at datetime);
CREATE TABLE api_keys (
    id integer PRIMARY KEY AUTOINCREMENT, prefix text, hash blob,
    expiration datetime, last_seen datetime, created_at datetime);
CREATE TABLE nodes (
    id integer PRIMARY KEY AUTOINCREMENT, machine_key text, node_key text, disco_key text,
    endpoints text, host_info text, ipv4 text, ipv6 text, hostname text, given_name varchar(63),
    user_id integer REFERENCES users (id) ON DELETE CASCADE, register_method text, tags text,
    auth_key_id integer REFERENCES pre_auth_keys (id), last_seen datetime, expiry datetime,
    approved_routes text, created_at datetime, updated_at datetime, deleted_at datetime);
CREATE TABLE policies (
    id integer PRIMARY KEY AUTOINCREMENT, data text,
    created_at datetime, updated_at datetime, deleted_at datetime);

CREATE INDEX idx_policies_deleted_at ON policies(deleted_at);
CREATE INDEX idx_users_deleted_at ON users(deleted_at);
CREATE UNIQUE INDEX idx_api_keys_prefix ON api_keys(prefix);
CREATE UNIQUE INDEX idx_name_no_provider_identifier ON users(name) WHERE provider_identifier IS NULL;
CREATE UNIQUE INDEX idx_name_provider_identifier ON users(name, provider_identifier);
CREATE UNIQUE INDEX idx_pre_auth_keys_prefix ON pre_auth_keys(prefix) WHERE prefix IS NOT NULL AND prefix != '';
CREATE UNIQUE INDEX idx_provider_identifier ON users(provider_identifier) WHERE provider_identifier IS NOT NULL;

INSERT INTO database_versions (id, version) VALUES (1, 'v0.29.2');
