// Without a message, a failed `assert.ok` parses the test's source to quote the expression. Under tsx, Node.js looks at
// the wrong position, and the search can take many minutes.

import assert from "node:assert/strict";

const ok: typeof assert.ok = assert.ok;
Object.assign(assert, {
  ok: (value: unknown, message: string | Error = "the condition is false") => ok(value, message),
});
