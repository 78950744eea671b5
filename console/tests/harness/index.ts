// The harness for the console's tests.

export { checkAccessibility, checkAppearance, screenshot } from "./appearance.ts";
export { go, signIn, visit } from "./browser.ts";
export { admin, createUser, iam, type Keys, s3, type Target, tryS3 } from "./client.ts";
export { BINARY } from "./cluster.ts";
export { type Store, startStore } from "./store.ts";
export { eventually, TIMEOUT_MS } from "./wait.ts";
