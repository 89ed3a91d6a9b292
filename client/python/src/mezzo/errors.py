"""The exceptions of this package."""


class Error(Exception):
    """The base of all exceptions of this package."""


class Incomplete(Error):
    """A part of a task's output is missing for good. The attribute text has what is left."""

    def __init__(self, why: str, text: str) -> None:
        super().__init__(why, text)
        self.why = why
        self.text = text

    def __str__(self) -> str:
        return f"the output is incomplete: {self.why}"


class LoginRequired(Error):
    """The user has to run `mezzo login`."""


class Refused(Error):
    """The leader has refused a request, and has changed nothing."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message

    def __str__(self) -> str:
        return self.message


class Unavailable(Error):
    """No leader has answered, or its answer broke off. A change may have been saved."""
