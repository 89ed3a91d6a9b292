"""browser.py URL NOTEBOOK <CODE does what a user of JupyterLab does: it runs a cell, prints its value, and saves the notebook."""

import json
import sys
import urllib.parse
import urllib.request

import websocket

url = urllib.parse.urlsplit(sys.argv[1])
code = sys.stdin.read()


def call(method, path, body):
    request = urllib.request.Request(f"http://{url.netloc}/api/{path}?{url.query}", json.dumps(body).encode(), method=method)
    return json.load(urllib.request.urlopen(request))


assert b"JupyterLab" in urllib.request.urlopen(sys.argv[1]).read()
kernel = call("POST", "kernels", {})["id"]
channels = websocket.create_connection(f"ws://{url.netloc}/api/kernels/{kernel}/channels?{url.query}")
header = {"msg_id": "1", "msg_type": "execute_request", "session": "test", "username": "", "version": "5.3"}
content = {"code": code, "silent": False}
channels.send(json.dumps({"channel": "shell", "header": header, "parent_header": {}, "metadata": {}, "content": content}))
while (message := json.loads(channels.recv()))["msg_type"] != "execute_result":
    assert message["msg_type"] != "error", message["content"]
print(message["content"]["data"]["text/plain"])

output = {"output_type": "execute_result", **message["content"]}
cell = {"cell_type": "code", "source": code, "metadata": {}, "execution_count": 1, "outputs": [output]}
notebook = {"cells": [cell], "metadata": {}, "nbformat": 4, "nbformat_minor": 4}
call("PUT", "contents/" + sys.argv[2], {"type": "notebook", "content": notebook})
