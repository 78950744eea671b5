"""A pytest plugin that skips the cases that cannot be run against Ullage."""

import inspect
import re

import pytest

# Maps a pattern in a case's name or source code to the reason for skipping the case.
RULES = {
    r"(?m)^@mock_aws": "runs against moto's mock",
    r"https?://\S*s3[\w.-]*\.amazonaws\.com(?!/doc/)": "has a hard-coded Amazon host name",
    r"test_s3_lambda_integration\.py|client\(\s*\"(kms|sqs|sns)\"": "needs another AWS service",
    r"test_crt\.py": "the client may contact the EC2 metadata service",
}


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    for item in items:
        text = f"{item.nodeid}\n{inspect.getsource(item.function)}"
        for pattern, reason in RULES.items():
            if re.search(pattern, text):
                item.add_marker(pytest.mark.skip(reason=reason))
