"""A guestbook in plain text. POST adds an entry, and GET lists the latest ones."""
import signal
from configparser import ConfigParser
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from database import transaction

settings = ConfigParser(interpolation=None)
settings.read("/etc/guestbook.ini")
TITLE = settings["site"]["title"]


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def do_GET(self):
        with transaction() as db:
            db.execute("SELECT message FROM entries ORDER BY id DESC LIMIT 20")
            entries = [" | ".join(map(str, row)) for row in db]
        self.respond(200, f"Welcome to the {TITLE}", *entries)

    def do_POST(self):
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or not 0 < int(length) <= 200:
            return self.respond(400, "An entry has 1 to 200 bytes")
        message = self.rfile.read(int(length)).decode(errors="replace")
        if not message.isprintable():
            return self.respond(400, "An entry is one line of text")
        with transaction() as db:
            db.execute("INSERT INTO entries (message) VALUES (%s)", [message])
        self.respond(201, "Thank you")

    def respond(self, status, *lines):
        body = "".join(line + "\n" for line in lines).encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    daemon_threads = False  # requests in progress finish after SIGTERM
    request_queue_size = 128


with Server(("", 8080), Handler) as server:
    signal.signal(signal.SIGTERM, lambda *_: Thread(target=server.shutdown).start())
    server.serve_forever()
