/**
 * The YAML tab, for viewing and editing an object. The dashboard does no validation of its own: the API server checks
 * each draft with a dry run, and the diff shows the result after defaulting and admission. A draft remembers the
 * resourceVersion that it started from, so it never overwrites a change that the user has not seen.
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

/**
 * The unsaved edits, by object uid. They are kept outside the component, so that they survive switching to another tab
 * or page.
 */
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
  /** True if the object's secret values have been replaced with masks. */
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
    // Ignore the dry run's result if the draft has changed in the meantime.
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
