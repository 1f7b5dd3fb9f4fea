"""The provider's settings, and the program that OpenTofu starts."""

import os

from tf import iface, runner, types
from tf.schema import Attribute, Schema

from .api import Client, LeveeError, read_token
from .resources import Snapshot, Volume

SETTINGS = {
    "cluster": "URLs of the meta servers, separated by commas",
    "token_file": "A file with the token",
    "ca_file": "A file with the output of `levee security ca show`",
    "project": "The project to work in",
}


def connect(config):
    if not all(isinstance(value, str | None) for value in config.values()):
        raise ValueError("its settings must not depend on other resources")
    settings = {name: config[name] or os.environ.get(f"LEVEE_{name.upper()}") or None for name in SETTINGS}
    if not settings["cluster"]:
        raise ValueError("set `cluster` or LEVEE_CLUSTER to the URLs of the meta servers")
    token = None if config["token_file"] else os.environ.get("LEVEE_TOKEN")
    if not token and settings["token_file"]:
        token = read_token(settings["token_file"])
    return Client(settings["cluster"].split(","), token, settings["ca_file"], settings["project"])


class Provider(iface.Provider):
    client = None

    def full_name(self):
        return "localhost/levee/levee"

    def get_model_prefix(self):
        return "levee_"

    def get_provider_schema(self, diags):
        return Schema([Attribute(name, types.String(), text, optional=True) for name, text in SETTINGS.items()])

    def validate_config(self, diags, config):
        """Validation has to pass without the environment, so `configure_provider` checks the settings."""

    def configure_provider(self, diags, config):
        try:
            self.client = connect(config)
        except (LeveeError, OSError, ValueError) as error:
            diags.add_error(f"cannot configure the provider levee: {error}")

    def get_data_sources(self):
        return []

    def get_resources(self):
        return [Volume, Snapshot]


def main():
    runner.run_provider(Provider())
