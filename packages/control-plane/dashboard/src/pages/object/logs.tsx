/** The tab with a container's log. */
import type { Pod } from '@flotilla/api';
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Problems, Switch } from '../../parts/marks.tsx';
import { pathTo } from '../../server/discovery.ts';
import { serverUrl } from '../../server/request.ts';
import { searchPattern, splitAtMatches, useLog } from '../../server/use-log.ts';
import { useContainerChoice } from './container-choice.tsx';

const maxDrawnLines = 1_000;

function marked(text: string, pattern: RegExp): ComponentChildren {
  return splitAtMatches(text, pattern).map((part, index) => (index % 2 === 1 ? <mark>{part}</mark> : part));
}

export function Logs({ pod }: { readonly pod: Pod }): VNode {
  const { container, choice } = useContainerChoice(pod);
  const [previous, setPrevious] = useState(false);
  const [timestamps, setTimestamps] = useState(false);
  const [search, setSearch] = useState('');
  const path = `${pathTo(pod)}/log?container=${container}&previous=${previous}&timestamps=${timestamps}`;
  const reading = useLog(path);
  const lines = reading.value ?? [];
  const pattern = search && searchPattern(search);
  const found = pattern ? lines.filter((line) => pattern.test(line)) : lines;
  const text = found.slice(-maxDrawnLines).join('');
  return (
    <section aria-label="Logs">
      <div class="bar">
        {choice}
        <Switch label="Before the last restart" onChange={setPrevious} />
        <Switch label="Timestamps" onChange={setTimestamps} />
        <input
          type="search"
          aria-label="Search the log"
          placeholder="Search"
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
      </div>
      <Problems readings={[reading]} />
      <div class="screen log" role="log" tabIndex={0}>
        <pre>{pattern ? marked(text, pattern) : text}</pre>
      </div>
      <div class="bar">
        <small>
          {pattern ? `Matching lines: ${found.length} of the last ${lines.length}` : `Lines: ${lines.length}`}
          {found.length > maxDrawnLines && `; the last ${maxDrawnLines} are shown`}
        </small>
        <a href={serverUrl(path).href} download={`${pod.metadata.name}-${container}.log`}>
          Download
        </a>
      </div>
    </section>
  );
}
