import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Session, signIn } from "../api/session";
import { useAction } from "../hooks";
import { Button, ErrorNotice, Notice, TextField } from "../ui";
import { SingleSignOn } from "./SingleSignOn";
import { ThemeSwitch } from "./ThemeSwitch";

export function SignIn({ ended, startError }: { ended?: Session; startError: unknown }) {
  const [accessKey, setAccessKey] = useState(ended && !ended.person ? ended.access_key : "");
  const [secretKey, setSecretKey] = useState("");
  const { busy, error, run } = useAction();
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => form.current?.querySelector<HTMLElement>("input:invalid")?.focus(), []);
  const submit = (event: Event) => {
    event.preventDefault();
    // Do not trim here. Only the gateway can determine whether pasted whitespace is part of the secret key.
    run(() => signIn({ access_key: accessKey, secret_key: secretKey }));
  };
  return (
    <main class="sign-in">
      <form ref={form} class="card" onSubmit={submit}>
        <div class="row spread">
          <img src="icon.svg" alt="" width={44} height={44} />
          <ThemeSwitch />
        </div>
        <h1>Sign in to Ullage</h1>
        {ended && (
          <Notice>
            Your session has ended. Sign in with the same {ended.person ? "account" : "key"} to continue where
            you left off.
          </Notice>
        )}
        {!isSecureContext && (
          <Notice tone="warn">
            This connection is not encrypted. Sign in only on a network that you trust.
          </Notice>
        )}
        {!startError && <SingleSignOn resuming={Boolean(ended?.person)} />}
        <TextField
          label="Access key"
          name="username"
          autocomplete="username"
          required
          value={accessKey}
          onChange={setAccessKey}
        />
        <TextField
          label="Secret key"
          name="password"
          type="password"
          autocomplete="current-password"
          required
          value={secretKey}
          onChange={setSecretKey}
        />
        <ErrorNotice error={error ?? startError} />
        <Button type="submit" kind="primary" busy={busy}>
          Sign in
        </Button>
        <p class="hint">
          Use your S3 access key and secret key. A standalone store saves its root keys in the{" "}
          <code>credentials</code> file in its data directory.
        </p>
      </form>
    </main>
  );
}
