"""Stands in for Hetzner Cloud's API on the router of a lab. An assignment takes a moment, and then moves a route.

    hetzner.py OWN-ADDRESS FLOATING-IP NODE-ADDRESS...
"""
import json
import socketserver
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler

own, address, *nodes = sys.argv[1:]
floating_ip = {"id": 7, "ip": address, "server": None}
others = [{"id": 5, "ip": "2001:db8:0:1::/64", "server": 1}, {"id": 6, "ip": address[:-1], "server": 1}]
actions = []


def assign(action, server):
    subprocess.run(["ip", "route", "replace", address, "via", nodes[server - 1]], check=True)
    floating_ip["server"], action["status"] = server, "success"


def error(status, code, message):
    return status, {"error": {"code": code, "message": message}}


class API(BaseHTTPRequestHandler):
    def result(self):
        path, _, query = self.path.partition("?")
        if self.headers["Authorization"] != "Bearer manual":
            return error(401, "unauthorized", "unable to authenticate")
        match self.command, path.split("/")[1:]:
            case "GET", ["v1", "servers"]:
                return 200, {"servers": [{"id": n} for n in range(1, len(nodes) + 1) if query == f"name=node{n}"]}
            case "GET", ["v1", "floating_ips"]:
                return 200, {"floating_ips": [*others, floating_ip]}
            case "GET", ["v1", "actions", number]:
                return 200, {"action": actions[int(number) - 1]}
            case "POST", ["v1", "floating_ips", "7", "actions", "assign"]:
                server = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["server"]
                if any(a["status"] == "running" for a in actions):
                    return error(423, "locked", "there is already an action running")
                actions.append({"id": len(actions) + 1, "status": "running", "error": None})
                threading.Timer(0.3, assign, (actions[-1], server)).start()
                return 201, {"action": actions[-1]}
        return error(404, "not_found", "not found")

    def do_GET(self):
        status, body = self.result()
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_POST = do_GET


socketserver.ThreadingTCPServer((own, 4000), API).serve_forever()
