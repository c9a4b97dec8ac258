server_url: https://hs.example.org
prefixes: {v4: 100.64.0.0/10}
dns: {base_domain: net.example.com, nameservers: {global: [192.0.2.53]}}
oidc:
  issuer: https://idp.example.org
  client_id: a
  client_secret: a
  scim: {token_path: scim-token.txt, required: false}
