"""Webhook endpoint: PORT SECRET. Prints each verified body, and never answers the first one."""

import hmac
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

port, secret = sys.argv[1:]
first = threading.Lock()


class Endpoint(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        fields = dict(field.split("=") for field in self.headers["Tailscale-Webhook-Signature"].split(","))
        signed = fields["t"].encode() + b"." + body
        assert fields["v1"] == hmac.digest(secret.encode(), signed, "sha256").hex()
        assert abs(time.time() - int(fields["t"])) < 20
        assert self.headers["Content-Type"] == "application/json"
        print(body.decode(), flush=True)
        if first.acquire(blocking=False):
            threading.Event().wait()
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", int(port)), Endpoint).serve_forever()
