/**
 * The entry point and layout of the dashboard. It renders the sidebar and the page that the URL selects, and handles
 * the keyboard shortcuts.
 */
import { type VNode, render } from 'preact';
import { useErrorBoundary, useLayoutEffect, useState } from 'preact/hooks';
import { Menu, mainPages, pages } from './menu.tsx';
import { type Route, linkTo, useRoute } from './objects/route.ts';
import { KindPage } from './pages/kinds.tsx';
import { ObjectPage } from './pages/object/page.tsx';
import { withCode } from './parts/card.tsx';
import { Notice, Outage } from './parts/marks.tsx';
import { NamespaceChoice } from './parts/namespace-choice.tsx';
import { findServedResource, useDiscovery } from './server/discovery.ts';
import { useOutage } from './server/use-outage.ts';
import { useMayCreate } from './server/use-permissions.ts';
import { useUsage } from './server/use-usage.ts';

function Dashboard(): VNode {
  const route = useRoute();
  const { place, namespace } = route;
  const discovery = useDiscovery();
  const outage = useOutage(discovery);
  // Collect resource usage on every page, so that a chart already has past samples when it is first shown.
  useUsage(namespace);
  const mayCreate = useMayCreate(namespace);
  const [isMenuOpen, setIsMenuOpen] = useState(false);
  const page = 'page' in place ? place.page : place.object.kind;
  const key = 'page' in place ? page : JSON.stringify(place.object);
  const title =
    'page' in place ? (pages.find((one) => one.page === page) ?? findServedResource(page))?.title : place.object.name;
  useLayoutEffect(() => {
    document.title = `${title ?? page} · Flotilla`;
    setIsMenuOpen(false);
    scrollTo(0, 0);
  }, [key, title]);
  return (
    <>
      <header class={isMenuOpen ? 'open' : undefined}>
        <strong>
          <img src="icon.svg" alt="" width="24" height="24" /> Flotilla
        </strong>
        <NamespaceChoice namespace={namespace} onChoice={(chosen) => location.assign(linkTo({ page }, chosen))} />
        {mayCreate && (
          <a class="create" href={linkTo({ page: 'create' })} aria-current={page === 'create' && 'page'}>
            Create
          </a>
        )}
        <button class="menu" aria-expanded={isMenuOpen} onClick={() => setIsMenuOpen(!isMenuOpen)}>
          Menu
        </button>
        <Menu current={page} resources={discovery.value ?? []} />
        <footer class="bar">
          <small>
            <kbd>1</kbd>–<kbd>{mainPages.length}</kbd> pages
            <br />
            <kbd>/</kbd> search
          </small>
          <ThemeSwitch />
        </footer>
      </header>
      <main>
        {outage !== undefined && <Notice tone="bad">{withCode(outage)}</Notice>}
        <Outage.Provider value={outage !== undefined}>
          {discovery.value && <Content key={key} {...route} />}
        </Outage.Provider>
      </main>
    </>
  );
}

function Content({ place, namespace }: Route): VNode {
  const [error] = useErrorBoundary((thrown) => reportError(thrown)) as [Error | undefined, unknown];
  if (error) return <Notice tone="bad">Failed to show this page: {error.message}</Notice>;
  if ('object' in place) return <ObjectPage reference={place.object} tab={place.tab} />;
  const Page = pages.find(({ page }) => page === place.page)?.Page;
  return Page ? <Page namespace={namespace} /> : <KindPage kind={place.page} namespace={namespace} />;
}

function onKey(event: KeyboardEvent): void {
  const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, [role=textbox]');
  if (isTyping || document.querySelector('dialog') || event.ctrlKey || event.metaKey || event.altKey) return;
  const page = mainPages[Number(event.key) - 1];
  if (page) location.assign(linkTo(page));
  if (event.key !== '/') return;
  event.preventDefault();
  document.querySelector<HTMLElement>('input[type=search]')?.focus();
}

addEventListener('keydown', onKey);
render(<Dashboard />, document.body);

/** A button that toggles dark mode. Until the user clicks it, the theme follows the system preference. */
function ThemeSwitch(): VNode {
  const [chosen, setChosen] = useState(() => localStorage.getItem('theme') ?? '');
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = chosen;
    localStorage.setItem('theme', chosen);
  }, [chosen]);
  const toggle = (): void => {
    const isDark = chosen === '' ? matchMedia('(prefers-color-scheme: dark)').matches : chosen === 'dark';
    setChosen(isDark ? 'light' : 'dark');
  };
  return (
    <button aria-label="Toggle dark mode" title="Toggle dark mode" onClick={toggle}>
      ◐
    </button>
  );
}
