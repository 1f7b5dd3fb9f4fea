class ModuleDocFragment:
    DOCUMENTATION = """
author: [The Levee authors]
options:
  cluster:
    description: URLs of the meta servers. The default is C(LEVEE_CLUSTER).
    type: list
    elements: str
    required: true
  token:
    description: The token for a secured cluster. Without it and I(token_file), C(LEVEE_TOKEN) is used.
    type: str
  token_file:
    description: A file with the token. Without it, I(token) and C(LEVEE_TOKEN), C(LEVEE_TOKEN_FILE) is used.
    type: path
  ca_file:
    description: A file with the output of C(levee security ca show). The default is C(LEVEE_CA_FILE).
    type: path
  timeout:
    description: Seconds to wait for a meta server, and for a change such as a drain to complete.
    type: int
    default: 60
attributes:
  check_mode:
    description: Predicts changes without making them.
    support: full
  diff_mode:
    description: Shows the settings before and after a change.
    support: full
"""

    OWNED = """
options:
  project:
    description: The project to work in. The default is C(LEVEE_PROJECT), or else the token's project.
    type: str
  labels:
    description: Labels to set. A null value removes a label, and others are unchanged.
    type: dict
  protected:
    description: Whether deletion is refused. To delete what is protected, set it to C(false) with I(state=absent).
    type: bool
"""
