// The harness for the console's tests.

export { checkAccessibility, checkAppearance, screenshot } from "./appearance";
export { go, signIn, visit } from "./browser";
export { admin, createUser, iam, type Keys, s3, type Target, tryS3 } from "./client";
export { BINARY } from "./cluster";
export { type Store, startStore } from "./store";
export { eventually, TIMEOUT_MS } from "./wait";
