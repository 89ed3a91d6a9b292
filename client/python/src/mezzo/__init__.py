"""The client of the cluster manager mezzo. See docs/guides/python.md in its repository."""

from .client import Client, Job, task
from .errors import Error, Incomplete, LoginRequired, Refused, Unavailable
from .login import Login
from .scheduler import Offer, Scheduler

__all__ = ["Client", "Error", "Incomplete", "Job", "Login", "LoginRequired", "Offer", "Refused", "Scheduler", "Unavailable", "task"]
