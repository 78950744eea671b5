"""The store has the data of an earlier release, and accepts an import only after the upgrade has been finalized."""

from commands import admin, fails, start_line
from compare import assert_same_objects
from stores import create_versioned, put

create_versioned("imported")
put("imported", "object")
fails(start_line(), "format level 6, this needs 7")
admin("upgrade finalize")
admin(start_line("--wait"))
assert_same_objects("imported")
