/** Follows the tail of a container's log, and searches it. */
import type { Pod } from '@flotilla/api';
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Problems, Switch } from '../../parts/marks.tsx';
import { pathTo } from '../../server/discovery.ts';
import { request, urlOf } from '../../server/request.ts';
import { type Reader, useRepeated } from '../../server/use-repeated.ts';
import { useContainerChoice } from './container-choice.tsx';

/** The tail that is searched. Older output is dropped. */
const tailLines = 20_000;
const maxCharacters = 4_000_000;
const maxDrawnLines = 1_000;
const maxMarks = 2_000;
const gatherMs = 200;
// oxlint-disable-next-line no-control-regex
const terminalEscapes = /\x1b\[[\d;?]*[A-Za-z]/g;

const follower: Reader<readonly string[]> = {
  pauseMs: 3_000,
  async read(path, { show, signal }) {
    const { body } = await request(path, { signal });
    const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
    let text = '';
    let timer: number | undefined;
    const showAll = (): void => {
      timer = undefined;
      show(text.replaceAll(terminalEscapes, '').match(/[^\n]*\n|[^\n]+/g) ?? []);
    };
    for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
      text = (text + part.value).slice(-maxCharacters);
      timer ??= window.setTimeout(showAll, gatherMs);
    }
    showAll();
  },
};

/** Marks the last matches. @param pattern one capturing group around all of it. */
function marked(text: string, pattern: RegExp): ComponentChildren {
  const parts = text.split(pattern);
  const unmarked = parts.splice(0, Math.max(1, parts.length - 2 * maxMarks));
  return [unmarked.join(''), ...parts.map((part, index) => (index % 2 === 0 ? <mark>{part}</mark> : part))];
}

export function Logs({ pod }: { readonly pod: Pod }): VNode {
  const { container, choice } = useContainerChoice(pod);
  const [previous, setPrevious] = useState(false);
  const [timestamps, setTimestamps] = useState(false);
  const [search, setSearch] = useState('');
  const path = `${pathTo(pod)}/log?container=${container}&previous=${previous}&timestamps=${timestamps}`;
  const reading = useRepeated(`${path}&follow=true&tailLines=${tailLines}`, follower);
  const lines = reading.value ?? [];
  const pattern = search && new RegExp(`(${search.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&')})`, 'i');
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
        <a href={urlOf(path).href} download={`${pod.metadata.name}-${container}.log`}>
          Download
        </a>
      </div>
    </section>
  );
}
