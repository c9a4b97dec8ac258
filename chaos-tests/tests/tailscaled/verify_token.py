"""Verifies an identity token as a cloud provider does, and prints its claims."""

import json
import sys
from urllib.request import urlopen

import jwt

issuer, replica, audience, token = sys.argv[1:]
document = json.load(urlopen(f"{replica}/.well-known/openid-configuration"))
assert document["issuer"] == issuer, document
keys = jwt.PyJWKClient(document["jwks_uri"].replace(issuer, replica))
claims = jwt.decode(
    token,
    keys.get_signing_key_from_jwt(token).key,
    algorithms=document["id_token_signing_alg_values_supported"],
    audience=audience,
    issuer=issuer,
    options={"require": ["sub", "exp", "iat", "nbf", "jti"]},
)
print(json.dumps(claims))
