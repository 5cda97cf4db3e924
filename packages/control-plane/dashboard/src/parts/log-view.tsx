/** A log viewer that shows the latest lines of a log and has a search field. */
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { LogLine } from '../objects/log-sources.ts';
import { searchPattern, splitAtMatches } from '../server/use-log.ts';

const maxDrawnLines = 1_000;
/**
 * Maximum number of highlighted search matches per line in a merged log. Such a log renders each line separately, so
 * this limit bounds the total number of highlights.
 */
const maxMarksPerLine = 10;
/**
 * The hue difference between the colors of consecutive log sources, in degrees. The golden angle keeps any number of
 * colors distinguishable.
 */
const hueStep = 137.5;

interface Props {
  readonly lines: readonly LogLine[];
  /** Controls that are shown before the search field. */
  readonly controls: ComponentChildren;
  /** Error notices that are shown above the log lines. */
  readonly notices: ComponentChildren;
  /** Content that is shown in the footer, next to the line count. */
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
