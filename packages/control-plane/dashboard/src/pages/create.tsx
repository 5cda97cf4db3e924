/** The page that creates objects from YAML. While the user types, the API server validates the text with a dry run. */
import type { VNode } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { parseManifests } from '../objects/manifests.ts';
import { Editor } from '../parts/code.tsx';
import { type Column, Table } from '../parts/list.tsx';
import { Link, State } from '../parts/marks.tsx';
import {
  type Outcome,
  checkManifests,
  createManifests,
  isAllCreated,
  outcomeHealth,
  summarizeOutcomes,
} from '../server/create.ts';
import { typingPauseMs } from '../server/drafts.ts';
import type { Scope } from '../server/use-objects.ts';

/** The editor's text. It is kept outside the component, so that it survives navigating to another page and back. */
let draft = '';
/**
 * The outcomes of earlier attempts to create the objects in the editor's text. The list is reset when the editor
 * becomes empty.
 */
let earlier: readonly Outcome[] = [];
addEventListener('beforeunload', (event) => draft.trim() !== '' && event.preventDefault());

const columns: readonly Column<Outcome>[] = [
  {
    title: 'Object',
    cell: ({ manifest: { kind, name }, namespace, created }) => (
      <>
        {created?.name ? <Link to={created} /> : name}
        <small>
          {kind}
          {namespace && ` in ${namespace}`}
        </small>
      </>
    ),
  },
  { title: 'Result', cell: (outcome) => <State {...outcomeHealth(outcome)} /> },
];

/** Sorts rejected objects first, so that the reason for a rejection is visible without scrolling. */
function withRejectedFirst(outcomes: readonly Outcome[]): readonly Outcome[] {
  return outcomes.toSorted((one, other) => Number(other.state === 'rejected') - Number(one.state === 'rejected'));
}

export function CreatePage({ namespace = 'default' }: Scope): VNode {
  const [text, setText] = useState(draft);
  const [outcomes, setOutcomes] = useState<readonly Outcome[]>([]);
  const [isCreating, setIsCreating] = useState(false);
  const cancelCheck = useRef<() => void>(null);
  const parsed = useMemo(() => parseManifests(text), [text]);
  const manifests = 'manifests' in parsed ? parsed.manifests : [];

  useEffect(() => {
    if (manifests.length === 0) return undefined;
    const check = new AbortController();
    const show = (checked: readonly Outcome[]): unknown => check.signal.aborted || setOutcomes(checked);
    const start = (): void => void checkManifests(manifests, { namespace, earlier, signal: check.signal }).then(show);
    const timer = setTimeout(start, typingPauseMs);
    cancelCheck.current = () => {
      clearTimeout(timer);
      check.abort();
    };
    return cancelCheck.current;
  }, [parsed, namespace]);

  const edit = (changed: string): void => {
    setText((draft = changed));
    if (changed.trim() === '') earlier = [];
    setOutcomes([]);
  };
  const create = async (): Promise<void> => {
    cancelCheck.current?.();
    setIsCreating(true);
    // This signal is never aborted, so that leaving the page does not interrupt the creation halfway.
    const results = await createManifests(manifests, { namespace, earlier, signal: new AbortController().signal });
    earlier = draft.trim() === '' ? [] : [...earlier, ...results];
    if (isAllCreated(results, earlier) && draft === text) edit('');
    setOutcomes(results);
    setIsCreating(false);
  };

  const summary = outcomes.length > 0 ? summarizeOutcomes(outcomes) : undefined;
  const status = 'problem' in parsed ? { tone: 'bad', text: parsed.problem } : summary;
  return (
    <section aria-label="Create" class="creation">
      <div>
        <h2>Create from YAML</h2>
        <small>Objects without a namespace are created in “{namespace}”.</small>
      </div>
      <Editor text={text} isReadOnly={false} hint="Paste YAML or JSON. Separate objects with ---" onEdit={edit} />
      <div class="bar">
        <p role="status" class={status ? `notice ${status.tone}` : 'quiet'}>
          {status?.text ?? 'The server validates the objects as you type.'}
        </p>
        <button class="primary" disabled={isCreating || manifests.length === 0} onClick={() => void create()}>
          {isCreating ? 'Creating…' : 'Create'}
        </button>
      </div>
      {outcomes.length > 0 && <Table columns={columns} rows={withRejectedFirst(outcomes)} keyOf={() => undefined} />}
    </section>
  );
}
