// The part of the sign-in page that offers single sign-on. It is empty if the gateway has no provider.

import { useAction, useLoad } from "../hooks";
import { useObservable } from "../observable";
import { Button, ErrorNotice } from "../ui";
import { ssoConsoleUrl, ssoError, startSso } from "./sso";

/** With `resuming`, this tab has unfinished work that a redirect would discard. */
export function SingleSignOn({ resuming }: { resuming: boolean }) {
  const { data: url, error: loadError, reload } = useLoad(ssoConsoleUrl, []);
  const failure = useObservable(ssoError);
  const { busy, error, run } = useAction();
  if (!url) return <ErrorNotice error={failure ?? loadError} retry={reload} />;
  const { origin, host } = new URL(url);
  return (
    <>
      {resuming ? (
        <a class="button primary" href={url} target="_blank" rel="noopener">
          Open single sign-on in a new tab
        </a>
      ) : origin !== location.origin ? (
        <p>
          Single sign-on is available at <a href={url + location.hash}>{host}</a>.
        </p>
      ) : (
        <>
          <ErrorNotice error={error ?? failure} />
          <Button kind="primary" busy={busy} onClick={() => run(startSso)}>
            Continue with single sign-on
          </Button>
          <Button kind="quiet" small onClick={() => run(() => startSso({ switchAccount: true }))}>
            Use another account
          </Button>
        </>
      )}
      <p class="hint sign-in-divider">or</p>
    </>
  );
}
