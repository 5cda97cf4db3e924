/**
 * An object as YAML, to read and to change. The page judges nothing: the server checks each draft by a dry run, and the diff shows
 * its result, with defaults and admission. A draft keeps the resourceVersion at which it began, so it never overwrites a change that
 * the user has not seen.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { qualifiedKindName } from '../../objects/kinds.ts';
import { Action } from '../../parts/action.tsx';
import { Diff, Editor } from '../../parts/code.tsx';
import { findServedResource } from '../../server/discovery.ts';
import {
  type Draft,
  type Verdict,
  checkDraft,
  formatYaml,
  rebaseDraft,
  typingPauseMs,
  writablePart,
} from '../../server/drafts.ts';
import { replaceObject } from '../../server/writes.ts';

/** Keyed by uid. A draft survives a look at another tab or page. */
const drafts = new Map<string | undefined, Draft>();
addEventListener('beforeunload', (event) => drafts.size > 0 && event.preventDefault());

function whyReadOnly({ object, isHidden }: Props): string | undefined {
  if (isHidden) return 'Reveal the values to edit this.';
  return findServedResource(qualifiedKindName(object))?.verbs.includes('update')
    ? undefined
    : 'This kind is read-only.';
}

interface Props {
  readonly object: KubeObject;
  /** Whether the object has masks in place of its secret values. */
  readonly isHidden: boolean;
}

export function Yaml(props: Props): VNode {
  const { object, isHidden } = props;
  const { uid, name, resourceVersion } = object.metadata;
  const [{ verdict }, setState] = useState<{ readonly verdict?: Verdict | undefined }>({});
  const draft = isHidden ? undefined : drafts.get(uid);
  const readOnly = whyReadOnly(props);

  const edit = (text: string): void => {
    drafts.set(uid, { text, base: draft?.base ?? object });
    setState({});
  };
  const finish = (outcome?: Verdict): void => {
    drafts.delete(uid);
    setState({ verdict: outcome });
  };
  const apply = async (): Promise<void> => {
    if (draft) await replaceObject(object, { yaml: rebaseDraft(draft, object), dryRun: false });
    finish({ tone: 'good', text: 'Applied.' });
  };
  useEffect(() => {
    if (!draft) return undefined;
    // An answer about a draft that has changed since is dropped.
    const show = (answer: Verdict): unknown => drafts.get(uid) === draft && setState({ verdict: answer });
    const timer = setTimeout(() => void checkDraft(draft, object).then(show), typingPauseMs);
    return () => clearTimeout(timer);
  }, [draft, resourceVersion]);

  return (
    <section aria-label="Editor">
      <Editor
        text={draft?.text ?? formatYaml({ ...object, metadata: { ...object.metadata, managedFields: undefined } })}
        isReadOnly={readOnly !== undefined}
        onEdit={edit}
      />
      <div class="bar">
        <p role="status" class={verdict ? `notice ${verdict.tone}` : 'quiet'}>
          {verdict?.text ??
            readOnly ??
            'The server validates your changes as you type. You see a diff before they are applied.'}
        </p>
        <div class="buttons">
          <button disabled={!draft} onClick={() => finish()}>
            Discard
          </button>
          <Action
            verb="Apply"
            subject={`these changes to ${name}`}
            whyDisabled={verdict?.result ? undefined : 'There is no valid change'}
            run={apply}
          >
            {verdict?.result ? (
              <Diff before={writablePart(object)} after={writablePart(verdict.result)} />
            ) : (
              <p>{verdict?.text}</p>
            )}
          </Action>
        </div>
      </div>
    </section>
  );
}
