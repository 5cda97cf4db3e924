/**
 * The Terminal tab, which runs a shell in a container. The terminal library is large, so it is loaded only when the tab
 * is opened.
 */
import type { Pod } from '@flotilla/api';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { pathTo } from '../../server/discovery.ts';
import { useContainerChoice } from './container-choice.tsx';

export function Terminal({ pod }: { readonly pod: Pod }): VNode {
  const { container, choice } = useContainerChoice(pod);
  const place = useRef<HTMLDivElement>(null);
  const [attempt, setAttempt] = useState(0);
  const podPath = pathTo(pod);
  useEffect(() => {
    const element = place.current;
    if (!element) return undefined;
    const opened = import('./shell.ts').then(({ openShell }) => openShell(element, { podPath, container }));
    return () => void opened.then((shell) => shell.close());
  }, [podPath, container, attempt]);
  return (
    <section aria-label="Terminal">
      <div class="bar">
        <button onClick={() => setAttempt(attempt + 1)}>Reconnect</button>
        {choice}
        <span class="quiet">
          <kbd>Shift</kbd>+<kbd>Tab</kbd> leaves the terminal.
        </span>
      </div>
      <div class="screen shell">
        <div ref={place} />
      </div>
    </section>
  );
}
