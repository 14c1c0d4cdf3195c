"""Converts the arguments of `open` to a URL and to the environment variables of the library."""

import os
import re

from .errors import InvalidInput

# `None` hides a variable of the process.
Variables = dict[str, str | None]

# The variables that select a server. A forked child must use the same one as its parent.
_SERVER_VARIABLES = [
    *["AWS_CONFIG_FILE", "AWS_DEFAULT_PROFILE", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL"],
    *["AWS_ENDPOINT_URL_S3", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "AWS_PROFILE", "AWS_REGION"],
    *["PGDATABASE", "PGHOST", "PGHOSTADDR", "PGPORT"],
]


def server_variables() -> Variables:
    return {name: os.environ.get(name) for name in _SERVER_VARIABLES}


def variables(
    endpoint: str | None,
    region: str | None,
    access_key_id: str | None,
    secret_access_key: str | None,
    session_token: str | None,
    password: str | None,
) -> Variables:
    """Returns the variables that these arguments replace."""
    if bool(access_key_id) != bool(secret_access_key) or (session_token and not access_key_id):
        raise InvalidInput("the credentials are incomplete; pass access_key_id and secret_access_key")
    replaced: Variables = {}
    if endpoint:
        replaced.update(AWS_ENDPOINT_URL_S3=endpoint, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=None)
    if region:
        replaced.update(AWS_REGION=region)
    if access_key_id:
        replaced.update(AWS_ACCESS_KEY_ID=access_key_id, AWS_SECRET_ACCESS_KEY=secret_access_key)
        # A token of the process belongs to another key.
        replaced.update(AWS_SESSION_TOKEN=session_token, AWS_SECURITY_TOKEN=None)
    if password:
        replaced.update(PGPASSWORD=password)
    return replaced


def expand_home(url: str) -> str:
    """Replaces `~` at the start of a path, unless the working directory has a folder with that name."""
    scheme, path = _split(url)
    is_literal = scheme not in ("", "fs:") or os.path.lexists(path.partition("/")[0])
    return url if is_literal else scheme + os.path.expanduser(path)


def absolute(url: str) -> str:
    """Returns a URL that means the same store in a process with another working directory."""
    scheme, path = _split(url)
    is_relative = scheme in ("", "fs:") and not os.path.isabs(path)
    return scheme + os.path.join(os.getcwd(), path) if is_relative else url


def default_node() -> str:
    return f"{re.sub(r'[^A-Za-z0-9._-]', '', os.uname().nodename)[:48]}-{os.getpid()}"


def _split(url: str) -> tuple[str, str]:
    scheme = match[0] if (match := re.match(r"[A-Za-z][A-Za-z0-9+.-]*:", url)) else ""
    return scheme, url.removeprefix(scheme)
