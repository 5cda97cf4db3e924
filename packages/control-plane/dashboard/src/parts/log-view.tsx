/** The lines of a log, with a search. */
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { LogLine } from '../objects/log-sources.ts';
import { searchPattern, splitAtMatches } from '../server/use-log.ts';

const maxDrawnLines = 1_000;
/** In a log with sources, each line is drawn by itself. This bounds the marks of all of them. */
const maxMarksPerLine = 10;
/** Hues that are a golden angle apart differ well, however many there are. */
const hueStep = 137.5;

interface Props {
  readonly lines: readonly LogLine[];
  /** The controls before the search field. */
  readonly controls: ComponentChildren;
  /** Problems, shown above the lines. */
  readonly notices: ComponentChildren;
  /** Shown beside the number of lines. */
  readonly footer: ComponentChildren;
}

function mark(text: string, pattern: RegExp | undefined, maxMarks?: number): ComponentChildren {
  if (!pattern) return text;
  return splitAtMatches(text, pattern, maxMarks).map((part, index) => (index % 2 === 1 ? <mark>{part}</mark> : part));
}

export function LogView({ lines, controls, notices, footer }: Props): VNode {
  const [search, setSearch] = useState('');
  const [hues] = useState(() => new Map<string, number>());
  const pattern = search ? searchPattern(search) : undefined;
  const found = pattern ? lines.filter(({ text, source = '' }) => pattern.test(text) || pattern.test(source)) : lines;
  const drawn = found.slice(-maxDrawnLines);
  const drawWithSource = ({ text, source = '' }: LogLine): VNode => {
    if (!hues.has(source)) hues.set(source, 250 + hues.size * hueStep);
    return (
      <>
        <span class="source" style={{ '--hue': String(hues.get(source)) }}>
          {source}
        </span>{' '}
        {mark(text, pattern, maxMarksPerLine)}
      </>
    );
  };
  return (
    <section aria-label="Logs">
      <div class="bar">
        {controls}
        <input
          type="search"
          aria-label="Search the log"
          placeholder="Search"
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
      </div>
      {notices}
      <div class="screen log" role="log" tabIndex={0}>
        <pre>
          {drawn[0]?.source ? drawn.map(drawWithSource) : mark(drawn.map(({ text }) => text).join(''), pattern)}
        </pre>
      </div>
      <div class="bar">
        <small>
          {pattern ? `Matching lines: ${found.length} of the last ${lines.length}` : `Lines: ${lines.length}`}
          {found.length > maxDrawnLines && `; the last ${maxDrawnLines} are shown`}
        </small>
        {footer}
      </div>
    </section>
  );
}
