"""What all modules share: a module only reads the cluster and fills a plan, which `run` shows and carries out.

So check mode cannot change anything, and a task that a module refuses has not been carried out in part.
"""

import os
from functools import partial

from ansible.module_utils.basic import AnsibleModule, env_fallback

from .api import Client, LeveeError, read_token

CONNECTION = {
    "cluster": dict(type="list", elements="str", required=True, fallback=(env_fallback, ["LEVEE_CLUSTER"])),
    "token": dict(type="str", no_log=True),
    "token_file": dict(type="path"),
    "ca_file": dict(type="path", fallback=(env_fallback, ["LEVEE_CA_FILE"])),
    "timeout": dict(type="int", default=60),
}


class Plan:
    """Settings before and after, and the steps between them. What does not exist has no settings."""

    def __init__(self, client, before):
        self.client, self.before, self.after = client, before, dict(before)
        self.steps = []

    def set(self, **settings):
        """Records the settings that are not None, and returns whether any of them is a change."""
        changes = {key: value for key, value in settings.items() if value not in (None, self.after.get(key))}
        self.after.update(changes)
        return bool(changes)

    def request(self, method, resource, body=None, **query):
        self.steps.append(partial(self.client.request, method, resource, body, **query))

    def delete(self, resource, **query):
        self.after = {}
        self.steps.append(partial(self.client.find, resource, "DELETE", **query))

    def wait(self, what, look):
        self.steps.append(partial(self.client.wait, what, look))


def refuse(reason):
    raise LeveeError("invalid", reason)


def given(**fields):
    return {key: value for key, value in fields.items() if value is not None}


def run(kind, options, find, make_plan, **rules):
    """Runs a module. It returns the result of `find(client, params)` under the name `kind`."""
    module = AnsibleModule(
        {**CONNECTION, **options}, supports_check_mode=True, mutually_exclusive=[("token", "token_file")], **rules
    )
    params = module.params
    try:
        client = Client(params["cluster"], _token(params), params["ca_file"], params.get("project"), params["timeout"])
        found = find(client, params)
        plan = make_plan(client, params, found)
        if plan.steps and not module.check_mode:
            for step in plan.steps:
                step()
            found = find(client, params)
    except LeveeError as error:
        module.fail_json(msg=str(error), kind=error.kind)
    diff = {"before": plan.before, "after": plan.after}
    module.exit_json(changed=plan.before != plan.after, diff=diff, **{kind: found})


def _token(params):
    """Either option overrides both variables, which may have a token with more rights."""
    token, file = params["token"], params["token_file"]
    if token is None and file is None:
        token, file = os.environ.get("LEVEE_TOKEN"), os.environ.get("LEVEE_TOKEN_FILE")
    if token or not file:
        return token
    try:
        return read_token(file)
    except OSError as error:
        refuse(f"cannot read the token from {file}: {error.strerror}")
