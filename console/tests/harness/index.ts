// What tests of the console are written with.

export { go, signIn, visit } from "./browser";
export { admin, createUser, iam, type Keys, s3, type Target, tryS3 } from "./client";
export { checkAccessibility, checkLooks, screenshot } from "./looks";
export { BINARY, type Store, startStore } from "./store";
export { eventually, PATIENCE_MS } from "./wait";
