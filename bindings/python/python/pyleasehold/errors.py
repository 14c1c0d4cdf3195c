"""The exceptions. A write that raises one has changed nothing, except with `UnknownOutcome`."""


class Error(Exception):
    """The base class. It is raised itself for other causes, such as a damaged record."""


class Conflict(Error):
    """A condition did not hold, because another writer was first. Read the value again."""


class Timeout(Error, TimeoutError):
    """A lock, a permit or a leadership was not free within the timeout."""


class Fenced(Error):
    """The lock has ended, or a newer holder has taken over. Stop the work that it protected."""


class UnknownOutcome(Error):
    """The write may have been applied, or may still be applied. Read the value before a retry."""


class Unavailable(Error):
    """The store cannot be reached, is overloaded or did not respond. Retry later."""


class PermissionDenied(Error, PermissionError):
    """The store has rejected the credentials, or they lack a permission."""


class InvalidInput(Error, ValueError):
    """An argument is invalid. The same call can never succeed."""
