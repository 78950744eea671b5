"""A plugin for pytest that skips the cases which cannot tell anything about the store."""

import inspect
import re

import pytest

# What a case's name or source has, and why it is left out then.
RULES = {
    r"(?m)^@mock_aws": "runs against moto's mock",
    r"https?://\S*s3[\w.-]*\.amazonaws\.com(?!/doc/)": "has Amazon's host in its code",
    r"test_s3_lambda_integration\.py|client\(\s*\"(kms|sqs|sns)\"": "needs another service of Amazon's",
    r"test_crt\.py": "its client may ask EC2's metadata address",
}


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    for item in items:
        text = f"{item.nodeid}\n{inspect.getsource(item.function)}"
        for pattern, reason in RULES.items():
            if re.search(pattern, text):
                item.add_marker(pytest.mark.skip(reason=reason))
