"""A store at format level 7 rejects the options that its older gateways would not understand."""

from pathlib import Path

from commands import admin, fails, first_pass, key_flags, start_line, status
from stores import ROOT_KEYS, source

TOO_OLD = "requires format level 8, but the cluster is at level 7"
OPTIONS = ("--opaque-etags", "--source-session-token-file token")

source.create_bucket(Bucket="imported")
Path("token").write_text("token")
for option in OPTIONS:
    fails(start_line(option), TOO_OLD)
first_pass()
for option in OPTIONS:
    fails(f"import resume old {key_flags(ROOT_KEYS)} {option}", TOO_OLD)
fails("import finish old --allow-deletions --yes", TOO_OLD)
assert status()["state"] == "paused"

admin("upgrade finalize")
admin("import resume old --opaque-etags")
admin("import finish old --allow-deletions --yes")
