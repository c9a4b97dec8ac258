-- Database of headscale 0.22.3 with unusual rows, and without the constraints that forbid them.
-- The secret of every hash is the letter s, 43 times.
CREATE TABLE kvs (key text, value text);
INSERT INTO kvs VALUES ('db_version', '1');

CREATE TABLE users (id integer PRIMARY KEY, name text, created_at datetime, updated_at datetime, deleted_at datetime);
INSERT INTO users (id, name) VALUES (1, 'alice'), (3, 'bob'), (4, 'gone'), (5, 'alice');
UPDATE users SET created_at = '2023-01-20 15:24:32.036023546+00:00';
UPDATE users SET deleted_at = created_at WHERE id = 4;

CREATE TABLE pre_auth_keys (id integer PRIMARY KEY, key text, user_id integer, reusable numeric,
    ephemeral numeric DEFAULT false, used numeric DEFAULT false, created_at datetime, expiration datetime);
INSERT INTO pre_auth_keys (id, key, user_id, reusable, ephemeral, expiration) VALUES
    (1, 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa', 1, true, false, NULL),
    (2, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb', 1, true, true, '0001-01-01 00:00:00+00:00'),
    (3, 'cccccccccccccccccccccccccccccccccccccccccccccccc', 99, true, false, '2099-01-01 00:00:00+00:00'),
    (6, 'dddddddddddddddddddddddddddddddddddddddddddddddd', 1, false, false, '2099-01-01 00:00:00+00:00');
CREATE TABLE pre_auth_key_acl_tags (id integer PRIMARY KEY, pre_auth_key_id integer, tag text);
INSERT INTO pre_auth_key_acl_tags VALUES (1, 6, 'tag:web');

CREATE TABLE api_keys (id integer PRIMARY KEY, prefix text, hash blob, created_at datetime,
    expiration datetime, last_seen datetime);
INSERT INTO api_keys (id, prefix, hash, expiration) VALUES
    (1, 'Abc-efghij', '$2b$04$fZYYStgTbip6JiRxwokjqucpYQ8fz1S/h3UQXBReHSbyV81T6K90i', '2099-01-01 00:00:00+00:00'),
    (2, 'damaged', 'not a hash', NULL);

CREATE TABLE machines (id integer PRIMARY KEY, machine_key text, node_key text, disco_key text,
    ip_addresses text, hostname text, given_name varchar(63), user_id integer, register_method text,
    forced_tags text, auth_key_id integer, last_seen datetime, expiry datetime, host_info text, endpoints text,
    last_successful_update datetime, created_at datetime, updated_at datetime, deleted_at datetime);
INSERT INTO machines (id, given_name, user_id, ip_addresses) VALUES
    (1, 'laptop', 1, 'fd7a:115c:a1e0::1,100.64.0.1'),
    (12, 'router', 3, 'fd7a:115c:a1e0::12,100.64.0.12'),
    (13, 'laptop', 3, '100.64.0.13'),
    (14, 'only-v6', 1, 'fd7a:115c:a1e0::14'),
    (15, 'web', 1, 'fd7a:115c:a1e0::15,100.64.0.15'),
    (16, 'expired', 1, 'fd7a:115c:a1e0::16,100.64.0.16'),
    (17, 'orphan', 99, 'fd7a:115c:a1e0::17,100.64.0.17'),
    (18, 'deleted', 1, 'fd7a:115c:a1e0::18,100.64.0.18'),
    (19, 'damaged', 1, 'fd7a:115c:a1e0::19,100.64.0.19'),
    (20, 'ephemeral', 1, 'fd7a:115c:a1e0::20,100.64.0.20'),
    (21, 'Outside_Net', 1, 'fd7a:115c:a1e0::21,10.9.0.21'),
    (22, 'of-gone', 4, 'fd7a:115c:a1e0::22,100.64.0.22');
UPDATE machines SET hostname = given_name, register_method = 'authkey', auth_key_id = 0, forced_tags = 'null',
    machine_key = 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa' || (100 + id),
    node_key = 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb' || (100 + id),
    disco_key = 'ccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc' || (100 + id),
    host_info = '{"OS":"linux"}', endpoints = '["127.0.0.1:9"]',
    created_at = '2023-01-20 15:24:32.036023546+00:00', expiry = '0001-01-01 00:00:00+00:00';
UPDATE machines SET host_info = '{"RoutableIPs":["10.1.0.0/16","10.2.0.0/16"]}', register_method = 'oidc' WHERE id = 12;
UPDATE machines SET host_info = '{"RequestTags":["tag:web"]}' WHERE id IN (13, 15);
UPDATE machines SET host_info = '{"OS', endpoints = '', auth_key_id = 77 WHERE id = 14;
UPDATE machines SET expiry = created_at WHERE id = 16;
UPDATE machines SET deleted_at = created_at WHERE id = 18;
UPDATE machines SET forced_tags = '["tag:' WHERE id = 19;
UPDATE machines SET auth_key_id = 2 WHERE id = 20;

CREATE TABLE routes (id integer PRIMARY KEY, machine_id integer, prefix text, advertised numeric, enabled numeric,
    is_primary numeric, created_at datetime, updated_at datetime, deleted_at datetime);
INSERT INTO routes (id, machine_id, prefix, enabled, deleted_at) VALUES
    (1, 12, '10.1.0.0/16', true, NULL),
    (2, 12, '10.2.0.0/16', false, NULL),
    (3, 12, '10.3.0.0/16', true, '2023-01-20 15:24:32.036023546+00:00'),
    (4, 88, '10.4.0.0/16', true, NULL);
