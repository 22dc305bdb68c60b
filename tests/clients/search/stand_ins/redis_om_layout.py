"""A pytest plugin for Redis OM, whose shipped tests import helpers from the unshipped package `tests`."""

import sys

import tests_sync

sys.modules["tests"] = tests_sync
