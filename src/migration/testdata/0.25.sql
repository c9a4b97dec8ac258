-- Database of headscale 0.25 with unusual rows, and without the constraints that forbid them.
-- The secret of every hash is the letter s, 43 times.
CREATE TABLE migrations (id text PRIMARY KEY);
INSERT INTO migrations VALUES ('202312101416'), ('202502070949');

CREATE TABLE users (id integer PRIMARY KEY, name text, created_at datetime, updated_at datetime, deleted_at datetime,
    display_name text, email text, provider_identifier text, provider text, profile_pic_url text);
INSERT INTO users (id, name) VALUES (1, 'alice'), (3, 'bob'), (4, 'gone'), (5, 'alice');
UPDATE users SET created_at = '2023-01-20 15:24:32.036023546+00:00';
UPDATE users SET deleted_at = created_at WHERE id = 4;
UPDATE users SET email = 'bob@example.org', provider = 'oidc', provider_identifier = 'https://idp/17' WHERE id = 3;

CREATE TABLE pre_auth_keys (id integer PRIMARY KEY, key text, user_id integer, reusable numeric,
    ephemeral numeric DEFAULT false, used numeric DEFAULT false, created_at datetime, expiration datetime, tags text);
INSERT INTO pre_auth_keys (id, key, user_id, reusable, ephemeral, expiration) VALUES
    (1, 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa', 1, true, false, NULL),
    (2, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb', 1, true, true, '0001-01-01 00:00:00+00:00'),
    (3, 'cccccccccccccccccccccccccccccccccccccccccccccccc', 99, true, false, '2099-01-01 00:00:00+00:00'),
    (6, 'dddddddddddddddddddddddddddddddddddddddddddddddd', 1, false, false, '2099-01-01 00:00:00+00:00');
UPDATE pre_auth_keys SET tags = '["tag:web"]' WHERE id = 6;

CREATE TABLE api_keys (id integer PRIMARY KEY, prefix text, hash blob, created_at datetime,
    expiration datetime, last_seen datetime);
INSERT INTO api_keys (id, prefix, hash, expiration) VALUES
    (1, 'Abc-efg', '$2b$04$fZYYStgTbip6JiRxwokjqucpYQ8fz1S/h3UQXBReHSbyV81T6K90i', '2099-01-01 00:00:00+00:00'),
    (2, 'damaged', 'not a hash', NULL);

CREATE TABLE nodes (id integer PRIMARY KEY, machine_key text, node_key text, disco_key text,
    ipv4 text, ipv6 text, hostname text, given_name varchar(63), user_id integer, register_method text,
    forced_tags text, auth_key_id integer, last_seen datetime, expiry datetime, host_info text, endpoints text,
    created_at datetime, updated_at datetime, deleted_at datetime);
INSERT INTO nodes (id, given_name, user_id, ipv4, ipv6) VALUES
    (1, 'laptop', 1, '100.64.0.1', 'fd7a:115c:a1e0::1'),
    (12, 'router', 3, '100.64.0.12', 'fd7a:115c:a1e0::12'),
    (13, 'laptop', 3, '100.64.0.13', NULL),
    (14, 'only-v6', 1, NULL, 'fd7a:115c:a1e0::14'),
    (15, 'web', 1, '100.64.0.15', 'fd7a:115c:a1e0::15'),
    (16, 'expired', 1, '100.64.0.16', 'fd7a:115c:a1e0::16'),
    (17, 'orphan', 99, '100.64.0.17', 'fd7a:115c:a1e0::17'),
    (18, 'deleted', 1, '100.64.0.18', 'fd7a:115c:a1e0::18'),
    (19, 'damaged', 1, '100.64.0.19', 'fd7a:115c:a1e0::19'),
    (20, 'ephemeral', 1, '100.64.0.20', 'fd7a:115c:a1e0::20'),
    (21, 'Outside_Net', 1, '10.9.0.21', 'fd7a:115c:a1e0::21'),
    (22, 'of-gone', 4, '100.64.0.22', 'fd7a:115c:a1e0::22');
UPDATE nodes SET hostname = given_name, register_method = 'authkey', auth_key_id = NULL, forced_tags = 'null',
    machine_key = 'mkey:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa' || (100 + id),
    node_key = 'nodekey:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb' || (100 + id),
    disco_key = 'discokey:ccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc' || (100 + id),
    host_info = '{"OS":"linux"}', endpoints = '["127.0.0.1:9"]',
    created_at = '2023-01-20 15:24:32.036023546+00:00', expiry = '0001-01-01 00:00:00+00:00';
UPDATE nodes SET host_info = '{"RoutableIPs":["10.1.0.0/16","10.2.0.0/16"]}', register_method = 'oidc' WHERE id = 12;
UPDATE nodes SET host_info = '{"RequestTags":["tag:web"]}' WHERE id IN (13, 15);
UPDATE nodes SET host_info = '{"OS', endpoints = '', auth_key_id = 77 WHERE id = 14;
UPDATE nodes SET expiry = created_at WHERE id = 16;
UPDATE nodes SET deleted_at = created_at WHERE id = 18;
UPDATE nodes SET forced_tags = '["tag:' WHERE id = 19;
UPDATE nodes SET auth_key_id = 2 WHERE id = 20;

CREATE TABLE routes (id integer PRIMARY KEY, node_id integer, prefix text, advertised numeric, enabled numeric,
    is_primary numeric, created_at datetime, updated_at datetime, deleted_at datetime);
INSERT INTO routes (id, node_id, prefix, enabled, deleted_at) VALUES
    (1, 12, '10.1.0.0/16', true, NULL),
    (2, 12, '10.2.0.0/16', false, NULL),
    (3, 12, '10.3.0.0/16', true, '2023-01-20 15:24:32.036023546+00:00'),
    (4, 88, '10.4.0.0/16', true, NULL);

CREATE TABLE policies (id integer PRIMARY KEY, data text, created_at datetime, updated_at datetime, deleted_at datetime);
INSERT INTO policies (id, data, deleted_at) VALUES (9, '{}', NULL), (10, '{
    // Only alice can connect.
    "tagOwners": {"tag:web": ["alice"]},
    "acls": [{"action": "accept", "src": ["alice"], "dst": ["*:*"]}],
}', NULL), (11, '{}', '2023-01-20 15:24:32.036023546+00:00');
