"""The checks report planted mistakes, and accept what is correct."""

import unittest

import links
import wording


class Links(unittest.TestCase):
    def problems(self, text: str, path: str = "README.md") -> list[str]:
        page = "# Use `aws s3`, then stop\n## Limits\n## Limits\n```sh\n# A comment\n```\n"
        return list(links.problems({"index.md": "[a](docs/a.md)", "docs/a.md": page, path: text}))

    def test_accepts_existing_targets(self) -> None:
        text = "[a](docs/a.md#use-aws-s3-then-stop) [b](docs/a.md#limits-1) [c](docs) [d](https://example.org) `[e](f)`"
        self.assertEqual(self.problems(text), [])

    def test_reports_missing_file_with_its_line(self) -> None:
        self.assertEqual(self.problems("```\n[a](b)\n```\n[a](b.md)"), ["README.md:4: b.md does not exist"])

    def test_comment_in_code_block_is_not_a_heading(self) -> None:
        self.assertEqual(self.problems("[a](docs/a.md#a-comment)"), ["README.md:1: docs/a.md has no heading #a-comment"])

    def test_reports_missing_page_named_in_source(self) -> None:
        self.assertEqual(self.problems("// See docs/b.md.", "lib.rs"), ["lib.rs:1: docs/b.md does not exist"])

    def test_reports_unlinked_page(self) -> None:
        self.assertEqual(self.problems("", "docs/b.md"), ["docs/b.md: no other page links to this page"])


class Wording(unittest.TestCase):
    def test_reports_terms_in_prose_and_identifiers(self) -> None:
        for line in ["// The patience is over.", "const READ_PATIENCE: u64", "struct ReadPatience;"]:
            self.assertEqual(list(wording.problems({"a.rs": line})), ['a.rs:1: instead of "patience", write timeout'])

    def test_accepts_released_names_and_longer_words(self) -> None:
        for line in ["The state `given up`, --shutdown-patience-s, headroom.", 'status["room"] == vendor.room']:
            self.assertEqual(list(wording.problems({"a.md": line})), [])

    def test_reports_terms_in_messages(self) -> None:
        self.assertEqual(len(list(wording.problems({"a.rs": 'warn!(vendor = "v1", "no room is left")'}))), 1)
