// Shows the sign-in page or the console. When a session expires, the console is hidden but stays mounted so that
// its work can resume.

import "./app.css";
import { sessionState } from "../api/session";
import { useObservable } from "../observable";
import { Loading } from "../ui";
import { Layout } from "./Layout";
import { SignIn } from "./SignIn";

export function App() {
  const { phase, session, error } = useObservable(sessionState);
  if (phase === "starting") return <Loading />;
  return (
    <>
      {phase !== "active" && <SignIn ended={session} startError={error} />}
      {session && (
        <div hidden={phase !== "active"}>
          <Layout />
        </div>
      )}
    </>
  );
}
