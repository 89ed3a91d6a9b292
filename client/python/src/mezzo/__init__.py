"""The client of the cluster manager mezzo. See docs/guides/python.md in its repository."""

from .client import Client, Job, task
from .errors import Error, LoginRequired, Refused, Unavailable
from .login import Login

__all__ = ["Client", "Error", "Job", "Login", "LoginRequired", "Refused", "Unavailable", "task"]
