"""The UPnP service of a test router: answers searches on the interface `lan`, and forwards ports with nftables.

usage: upnp_router.py LAN_ADDRESS [QUIRK...]

ppp        its connection is a PPP one
permanent  it grants only permanent leases
lossy      it misses the first two searches
NUMBER     that port is forwarded to another machine
"""

import json
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from xml.etree import ElementTree

LAN, *QUIRKS = sys.argv[1:]
SERVICE = "urn:schemas-upnp-org:service:" + ("WANPPPConnection:1" if "ppp" in QUIRKS else "WANIPConnection:1")
ARGUMENTS = ["ExternalPort", "Protocol", "InternalPort", "InternalClient", "LeaseDuration"]
PAGES = {
    "/device": f"<root><device><serviceList><service><serviceType>{SERVICE}</serviceType>"
    "<SCPDURL>/actions</SCPDURL><controlURL>/control</controlURL></service></serviceList></device></root>",
    "/actions": "<scpd><actionList><action><name>AddPortMapping</name><argumentList>"
    + "".join(f"<argument><name>New{name}</name><direction>in</direction></argument>" for name in ARGUMENTS)
    + "</argumentList></action></actionList></scpd>",
}
FAULT = (
    "<s:Fault><detail><UPnPError><errorCode>{}</errorCode>"
    "<errorDescription>{}</errorDescription></UPnPError></detail></s:Fault>"
)
forwarded = set()


def public_address():
    [link] = json.loads(subprocess.check_output(["ip", "-j", "-4", "addr", "show", "wan"]))
    return link["addr_info"][0]["local"]


def forward(protocol, port, client, client_port):
    rule = f"iifname wan {protocol.lower()} dport {port} dnat ip to {client}:{client_port}"
    if rule not in forwarded:
        subprocess.run(["nft", f"add rule inet router upnp {rule}"], check=True)
        forwarded.add(rule)


class Control(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(200, PAGES[self.path])

    def do_POST(self):
        [[request]] = ElementTree.fromstring(self.rfile.read(int(self.headers["Content-Length"])))
        action, values = request.tag.split("}")[1], {field.tag: field.text for field in request}
        if SERVICE not in self.headers["SOAPAction"]:
            return self.answer_soap(500, FAULT.format(401, "Invalid Action"))
        if values.get("NewExternalPort") in QUIRKS:
            return self.answer_soap(500, FAULT.format(718, "ConflictInMappingEntry"))
        if "permanent" in QUIRKS and values.get("NewLeaseDuration", "0") != "0":
            return self.answer_soap(500, FAULT.format(725, "OnlyPermanentLeasesSupported"))
        if action == "AddPortMapping":
            forward(*(values[f"New{name}"] for name in ("Protocol", "ExternalPort", "InternalClient", "InternalPort")))
        result = f"<NewExternalIPAddress>{public_address()}</NewExternalIPAddress>" if action == "GetExternalIPAddress" else ""
        self.answer_soap(200, f'<u:{action}Response xmlns:u="{SERVICE}">{result}</u:{action}Response>')

    def answer_soap(self, status, body):
        self.answer(status, f'<s:Envelope xmlns:s="http://schemas.xmlsoap.org/soap/envelope/"><s:Body>{body}</s:Body></s:Envelope>')

    def answer(self, status, text):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


# Looking the address up, as HTTPServer does, would wait for a name server.
socket.getfqdn = str
control = HTTPServer((LAN, 0), Control)
threading.Thread(target=control.serve_forever, daemon=True).start()
searches = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
searches.bind(("239.255.255.250", 1900))
searches.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("239.255.255.250") + socket.inet_aton(LAN))
print("ready", flush=True)
for _ in range(2 if "lossy" in QUIRKS else 0):
    searches.recvfrom(2048)
while True:
    _, searcher = searches.recvfrom(2048)
    searches.sendto(f"HTTP/1.1 200 OK\r\nLOCATION: http://{LAN}:{control.server_port}/device\r\n\r\n".encode(), searcher)
