"""Nova asks Neutron about every instance, even about one without a network. This responds with empty lists."""

import json


def application(environment, start_response):
    collection = environment["PATH_INFO"].rpartition("/")[2].replace("-", "_")
    start_response("200 OK", [("Content-Type", "application/json")])
    if collection in ("", "v2.0"):
        links = [{"rel": "self", "href": "http://127.0.0.1:9696/v2.0/"}]
        return [json.dumps({"versions": [{"id": "v2.0", "status": "CURRENT", "links": links}]}).encode()]
    return [json.dumps({collection: []}).encode()]
