// The shared page layout: navigation, the signed-in user, uploads and toasts.

import { useErrorBoundary, useLayoutEffect, useRef, useState } from "preact/hooks";
import { signOut, useAdminRights, useSession } from "../api/session";
import { UploadTray } from "../buckets";
import { RestoreBanner } from "../restore/RestoreBanner";
import { href, useRoute } from "../router";
import {
  Button,
  CanWrite,
  Card,
  Empty,
  ErrorNotice,
  Icon,
  Name,
  Notice,
  PageHeader,
  toastError,
  useCanWrite,
} from "../ui";
import { Toasts } from "../ui/Toasts";
import { SECTIONS, type Section, useListedSections } from "./sections";
import { ThemeSwitch } from "./ThemeSwitch";

export function Layout() {
  const { token, person, root } = useSession();
  const { canView, canChange } = useAdminRights();
  const { path } = useRoute();
  const canWrite = useCanWrite(path[0] === "buckets" ? path[1] : undefined);
  const listed = useListedSections();
  const current = path.length ? SECTIONS.find((section) => section.path === path[0]) : listed[0];
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    if (!main.current?.contains(document.activeElement)) main.current?.focus();
    scrollTo(0, 0);
  }, [href(path)]);
  // Restore the focus after the user signs in again.
  useLayoutEffect(() => {
    if (document.activeElement === document.body) main.current?.focus({ preventScroll: true });
  }, [token]);
  return (
    <div class="layout">
      <Sidebar sections={listed} current={current} onSkip={() => main.current?.focus()} />
      <main ref={main} tabIndex={-1} class="page">
        {root && current?.path !== "restore" && <RestoreBanner />}
        {canView && !canChange && current?.userAccess && (
          <Notice>Your admin rights are read-only, so you cannot change the store's configuration.</Notice>
        )}
        {current &&
        (canView || current.userAccess !== "denied") &&
        !(person?.role && current.deniedToRoles) ? (
          <CanWrite.Provider value={canWrite}>
            <Content key={current.path} section={current} />
          </CanWrite.Provider>
        ) : (
          <UnavailablePage section={current} />
        )}
      </main>
      <UploadTray />
      <Toasts />
    </div>
  );
}

function Sidebar({
  sections,
  current,
  onSkip,
}: {
  sections: Section[];
  current?: Section;
  onSkip: () => void;
}) {
  const session = useSession();
  const [open, setOpen] = useState(false);
  return (
    <header class={open ? "sidebar open" : "sidebar"}>
      <button type="button" class="button skip" onClick={onSkip}>
        Skip to content
      </button>
      <div class="row spread">
        <a class="brand" href={href([])}>
          <img src="icon.svg" alt="" width={28} height={28} />
          Ullage
        </a>
        <span class="menu-button">
          <Button
            kind="quiet"
            icon={open ? "close" : "menu"}
            label="Menu"
            aria-expanded={open}
            onClick={() => setOpen(!open)}
          />
        </span>
      </div>
      <nav aria-label="Main">
        {sections.map((section) => (
          <a
            key={section.path}
            href={href([section.path])}
            aria-current={section === current ? "page" : undefined}
            onClick={() => setOpen(false)}
          >
            <Icon name={section.icon} />
            {section.title}
          </a>
        ))}
      </nav>
      <div class="signed-in">
        <div>
          <strong>
            <Name value={session.person?.name ?? session.user} />
          </strong>
          {session.person && <p class="hint">as {session.person.role?.split("/").at(-1) ?? "root"}</p>}
          <p class="hint">Ullage {session.version}</p>
        </div>
        <ThemeSwitch />
        <Button kind="quiet" icon="exit" label="Sign out" onClick={() => signOut().catch(toastError)} />
      </div>
    </header>
  );
}

/** An error boundary that keeps the navigation and running uploads alive if a page throws. */
function Content({ section }: { section: Section }) {
  const [error, retry] = useErrorBoundary((thrown) => reportError(thrown));
  if (!error) return <section.page />;
  return (
    <>
      <PageHeader title="This page failed to load" />
      <ErrorNotice error={error} retry={retry} />
    </>
  );
}

function UnavailablePage({ section }: { section?: Section }) {
  const home = (
    <a class="button" href={href([])}>
      Go to the home page
    </a>
  );
  return (
    <>
      <PageHeader title={section?.title ?? "Page not found"} />
      <Card>
        {section ? (
          <Empty icon="lock" title="Access denied" action={home}>
            {section.deniedToRoles
              ? "This page is not available to roles."
              : "You need admin rights to view this page."}
          </Empty>
        ) : (
          <Empty icon="search" title="This URL does not match any page" action={home} />
        )}
      </Card>
    </>
  );
}
