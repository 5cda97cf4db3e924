/** The frame of the dashboard: the bar at the top, the keys, and the page that the address names. */
import { type VNode, render } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { pathOf } from './objects/kinds.ts';
import { linkTo, useRoute } from './objects/route.ts';
import { EventsPage } from './pages/events.tsx';
import { ObjectPage } from './pages/object/page.tsx';
import { OverviewPage } from './pages/overview.tsx';
import { PodsPage } from './pages/pods.tsx';
import { WorkloadsPage } from './pages/workloads.tsx';
import { NamespaceChoice } from './parts/namespace-choice.tsx';

const pages = [
  { page: 'overview', title: 'Overview', Page: OverviewPage },
  { page: 'workloads', title: 'Workloads', Page: WorkloadsPage },
  { page: 'pods', title: 'Pods', Page: PodsPage },
  { page: 'events', title: 'Events', Page: EventsPage },
] as const;

function Dashboard(): VNode {
  const { place, namespace } = useRoute();
  const shown = 'page' in place ? (pages.find(({ page }) => page === place.page) ?? pages[0]) : undefined;
  return (
    <>
      <header>
        <strong>
          <img src="icon.svg" alt="" width="22" height="22" /> Flotilla
        </strong>
        <nav aria-label="Pages">
          {pages.map(({ page, title }) => (
            <a key={page} href={linkTo({ page })} aria-current={page === shown?.page && 'page'}>
              {title}
            </a>
          ))}
        </nav>
        <NamespaceChoice
          namespace={namespace}
          onChoice={(chosen) => location.assign(linkTo(shown ?? pages[0], chosen))}
        />
        <ThemeSwitch />
      </header>
      <main>
        {shown && <shown.Page namespace={namespace} />}
        {'object' in place && <ObjectPage key={pathOf(place.object)} reference={place.object} tab={place.tab} />}
      </main>
      <footer>
        <kbd>1</kbd> to <kbd>4</kbd> choose a page, <kbd>/</kbd> filters a list.
      </footer>
    </>
  );
}

function onKey(event: KeyboardEvent): void {
  const isTyping = event.target instanceof Element && event.target.matches('input, textarea, select');
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const page = pages[Number(event.key) - 1];
  if (page) location.assign(linkTo(page));
  if (event.key !== '/') return;
  event.preventDefault();
  document.querySelector<HTMLElement>('input[type=search]')?.focus();
}

addEventListener('keydown', onKey);
render(<Dashboard />, document.body);

/** Toggle dark mode. The system decides until the user does. */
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
