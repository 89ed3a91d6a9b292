"""Tests the kept connections and the reading of logs against a fake master. It needs only the standard library."""

import json
import os
import pickle
import socket
import subprocess
import sys
import threading
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import mezzo
from mezzo import connections
from mezzo.client import read_log
from mezzo.transport import Request


class Master(ThreadingHTTPServer):
    """Answers each request with its path, or with the chunks of log."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.accepted: list[socket.socket] = []
        self.requests: list[str] = []  # their paths, without the probes
        self.log: list[bytes] = []  # an empty chunk ends the body; without one, the connection breaks
        self.silent = False  # answers nothing more, like a machine without power
        self.refusal: tuple[int, dict[str, str]] | None = None  # the status and the headers of each answer

    def handle_error(self, *_: object) -> None:
        """Ignores a client that has left."""

    def hang_up(self) -> None:
        self.accepted[-1].shutdown(socket.SHUT_RDWR)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Master

    def setup(self) -> None:
        super().setup()
        self.server.accepted.append(self.connection)

    def log_message(self, *_: object) -> None:
        pass

    def serve(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.command != "OPTIONS":
            self.server.requests.append(self.path)
        self.close_connection = self.path == "/crash"
        if self.server.silent or self.close_connection:
            return
        status, headers = self.server.refusal or (404 if self.path == "/missing" else 200, {})
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        if "/task/log" in self.path:
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            self.wfile.write(b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in self.server.log))
            self.close_connection = self.server.log[-1] != b""
            return
        body = b"" if self.command == "OPTIONS" else json.dumps(self.path).encode()
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_OPTIONS = serve


class TransportTest(unittest.TestCase):
    def setUp(self) -> None:
        self.master, self.next_master = self.start(), self.start()
        self.client = mezzo.Client(login=mezzo.Login((self.master.address, self.next_master.address)), patience=0)
        self.addCleanup(connections.close_idle)

    def start(self) -> Master:
        master = Master()
        threading.Thread(target=master.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(master.server_close)
        self.addCleanup(master.shutdown)
        return master

    def call(self, method: str, path: str) -> None:
        self.assertEqual(self.client.transport.json(Request(method, path, body={} if method == "POST" else None)), path)

    def output(self, *chunks: bytes) -> str:
        self.master.log = list(chunks)
        return read_log(self.client.get_log("a", "f", "t", raw=True))

    def test_raw_output_can_stay_exact(self) -> None:
        self.master.log = [b'{"length":2}\n\xff\x00', b""]
        self.assertEqual(list(self.client.get_log("a", "f", "t", raw=True, bytes=True)), [{"data": "/wA="}])

    def test_one_connection_serves_all(self) -> None:
        for _ in range(3):
            self.call("GET", "/read")
            self.call("POST", "/change")
            self.assertRaises(mezzo.Refused, self.call, "GET", "/missing")
            self.output(b'{"end":true}\n', b"")
        self.assertEqual(len(self.master.accepted), 1)

    def test_errors_have_reasons(self) -> None:
        electing = 503, {"Retry-After": "1", "Mezzo-Error": "no_leader"}
        self.next_master.refusal = electing
        for method, refusal, kind, reason in [
            ("GET", (409, {"Mezzo-Error": "exists"}), mezzo.Refused, "exists"),
            ("GET", (409, {}), mezzo.Refused, "conflict"),
            ("GET", (401, {}), mezzo.LoginRequired, "unauthenticated"),
            ("GET", (500, {}), mezzo.Unavailable, "unknown"),
            ("GET", (503, {}), mezzo.Unavailable, "unavailable"),
            ("POST", (503, {}), mezzo.Unavailable, "uncertain"),
            ("POST", electing, mezzo.Unavailable, "no_leader"),
        ]:
            self.master.refusal = refusal
            with self.subTest(reason), self.assertRaises(kind) as caught:
                self.call(method, "/thing")
            self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).reason, reason)  # as from a worker process

    def test_no_master_is_not_no_leader(self) -> None:
        with socket.socket() as closed, self.assertRaises(mezzo.Unavailable) as caught:
            closed.bind(("127.0.0.1", 0))
            mezzo.Client(login=mezzo.Login((f"127.0.0.1:{closed.getsockname()[1]}",)), patience=0).transport.json(Request("GET", "/"))
        self.assertEqual(caught.exception.reason, "no_master")

    def test_threads_get_their_own_answers(self) -> None:
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda i: self.call(["GET", "POST"][i % 2], f"/{i}"), range(100)))
        self.assertEqual(len(self.master.requests), 100)
        self.assertLess(len(self.master.accepted), 50)

    def test_a_child_opens_its_own_connection(self) -> None:
        self.call("GET", "/parent")
        with warnings.catch_warnings(action="ignore"):  # of a fork beside the master's threads
            child = os.fork()
        if child == 0:
            try:
                self.call("GET", "/child")
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        self.call("POST", "/parent")
        self.assertEqual((self.master.requests, len(self.master.accepted)), (["/parent", "/child", "/parent"], 2))

    def test_a_closed_connection_is_replaced(self) -> None:
        for method in "GET", "GET", "POST":
            self.call(method, "/" + method)
            self.master.hang_up()
        self.assertEqual(self.master.requests, ["/GET", "/GET", "/POST"])

    def test_a_change_reaches_only_the_next_leader(self) -> None:
        self.call("GET", "/read")
        self.master.silent = True
        self.master.shutdown()
        self.master.socket.close()
        with mock.patch.object(connections, "PROBE_SECONDS", 0.05):
            self.call("POST", "/change")
        self.assertEqual((self.master.requests, self.next_master.requests), (["/read"], ["/change"]))

    def test_an_unconfirmed_change_is_not_repeated(self) -> None:
        self.call("GET", "/read")
        self.assertRaisesRegex(mezzo.Unavailable, "did not confirm", self.call, "POST", "/crash")
        self.assertEqual(self.master.requests + self.next_master.requests, ["/read", "/crash"])

    def test_an_abandoned_stream_is_not_used_again(self) -> None:
        self.master.log = [b"{}\n", b'{"end":true}\n', b""]
        events = self.client.get_log("a", "f", "t")
        next(events)
        events.close()
        self.call("GET", "/read")
        self.assertEqual(len(self.master.accepted), 2)

    def test_other_certificates_need_another_connection(self) -> None:
        self.call("GET", "/read")
        self.assertIsNone(connections.take(mezzo.Login((self.master.address,), authority="other"), self.master.address, True))

    def test_reads_both_forms_of_a_log(self) -> None:
        self.assertEqual(self.output(b'{"length":7}\n{}\n\xe2', b'\x82\xac\xff{"text":"!"}\n{"end":true}\n', b""), "{}\n€\ufffd!")

    def test_a_broken_log_is_not_taken_for_whole(self) -> None:
        for chunk in b'{"text":"a"}\n', b'{"length":5}\nab', b'{"length":-1}\n':
            self.assertRaises(mezzo.Unavailable, self.output, chunk)

    def test_types_are_loaded_on_demand(self) -> None:
        program = "import mezzo, sys; mezzo.Client, mezzo.Scheduler; assert 'mezzo.api' not in sys.modules; mezzo.api.SpecTask"
        subprocess.run([sys.executable, "-Bc", program], check=True)
