// The entry point. Shared styles are imported first so that page styles override them.

import "./styles/tokens.css";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/forms.css";
import { render } from "preact";
import { watchSession } from "./api/session";
import { App } from "./app/App";
import { finishSso } from "./app/sso";
import { applyTheme } from "./app/ThemeSwitch";

applyTheme();
finishSso().then(watchSession);
render(<App />, document.getElementById("app") ?? document.body);
