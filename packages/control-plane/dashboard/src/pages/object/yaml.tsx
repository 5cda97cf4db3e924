/**
 * The YAML tab, for viewing and editing an object. The dashboard does no validation of its own: the API server checks
 * each draft with a dry run, and the diff shows the result after defaulting and admission. A draft remembers the
 * resourceVersion that it started from, so it never overwrites a change that the user has not seen.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type Reference, qualifiedKindName, referenceTo } from '../../objects/kinds.ts';
import { holdsSecret } from '../../objects/secrets.ts';
import { Action } from '../../parts/action.tsx';
import { Diff, Editor } from '../../parts/code.tsx';
import { Notice } from '../../parts/marks.tsx';
import { findServedResource } from '../../server/discovery.ts';
import {
  type Draft,
  type Verdict,
  checkDraft,
  formatYaml,
  isOvertaken,
  mergeDraft,
  sendDraft,
  typingPauseMs,
  writablePart,
} from '../../server/drafts.ts';
import { describeRequestError } from '../../server/request.ts';
import { useIsAllowed } from '../../server/use-permissions.ts';

/**
 * The unsaved edits, by the name of their object. They are kept outside the component, so that they survive switching to
 * another tab or page, and the deletion of the object.
 */
const drafts = new Map<string, Draft>();
const keyOf = ({ kind, namespace = '', name }: Reference): string => `${kind}/${namespace}/${name}`;
const recheckMs = 3_000;
addEventListener('beforeunload', (event) => drafts.size > 0 && event.preventDefault());

function whyReadOnly({ object, isHidden }: Props, mayUpdate: boolean | undefined): string | undefined {
  if (mayUpdate === false) return 'You may not change this.';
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
  const { name, resourceVersion } = object.metadata;
  const [key, needs] = [keyOf(referenceTo(object)), { verb: 'update', object }];
  const [{ verdict }, setState] = useState<{ readonly verdict?: Verdict | undefined }>({});
  const draft = isHidden ? undefined : drafts.get(key);
  const readOnly = whyReadOnly(props, useIsAllowed(needs));

  const edit = (text: string): void => {
    drafts.set(key, { base: object, ...draft, text });
    setState({});
  };
  const merge = async (): Promise<void> => {
    try {
      const merged = draft && (await mergeDraft(draft, object));
      // The user may have typed while the schema was read.
      if (drafts.get(key) !== draft) return;
      if (merged) drafts.set(key, merged);
      setState(merged ? {} : { verdict: { tone: 'bad', text: 'Only valid YAML can be merged.' } });
    } catch (error) {
      setState({
        verdict: { tone: 'bad', text: `Failed to read the schema for the merge: ${describeRequestError(error)}` },
      });
    }
  };
  const finish = (outcome?: Verdict): void => {
    drafts.delete(key);
    setState({ verdict: outcome });
  };
  const apply = async (): Promise<void> => {
    if (draft) await sendDraft(draft, object, { dryRun: false });
    finish({ tone: 'good', text: 'Applied.' });
  };
  const unanswered = verdict?.isUnanswered && verdict;
  useEffect(() => {
    if (!draft) return undefined;
    // Ignore the dry run's result if the draft has changed in the meantime.
    const show = (answer: Verdict): unknown => drafts.get(key) === draft && setState({ verdict: answer });
    const timer = setTimeout(() => void checkDraft(draft, object).then(show), unanswered ? recheckMs : typingPauseMs);
    return () => clearTimeout(timer);
  }, [draft, resourceVersion, unanswered]);

  const conflicts = draft?.conflicts?.map((field) => (
    <Notice key={field} tone="bad">
      Somebody else has changed {field} too. Your value replaces theirs.
    </Notice>
  ));
  return (
    <section aria-label="Editor">
      <Editor
        key={readOnly}
        text={draft?.text ?? formatYaml({ ...object, metadata: { ...object.metadata, managedFields: undefined } })}
        isReadOnly={readOnly !== undefined}
        onEdit={edit}
      />
      {conflicts}
      <div class="bar">
        <p role="status" class={verdict ? `notice ${verdict.tone}` : 'quiet'}>
          {verdict?.text ??
            readOnly ??
            'The server validates your changes as you type. You see a diff before they are applied.'}
        </p>
        <div class="buttons">
          {draft && (isOvertaken(draft, object) || verdict?.isConflict) && (
            <button onClick={() => void merge()}>Merge</button>
          )}
          <button disabled={!draft} onClick={() => finish()}>
            Discard
          </button>
          <Action
            verb="Apply"
            needs={needs}
            subject={`these changes to ${name}`}
            whyDisabled={verdict?.result ? undefined : 'There is no valid change'}
            run={apply}
          >
            {conflicts}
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

/** Shows the draft of an object that has been deleted, so that the user can copy it. */
export function LostDraft({ reference }: { readonly reference: Reference }): VNode {
  const [draft, setDraft] = useState(drafts.get(keyOf(reference)));
  if (!draft) return <></>;
  const discard = (): void => {
    drafts.delete(keyOf(reference));
    setDraft(undefined);
  };
  return (
    <section aria-label="Draft">
      <details open={!holdsSecret(draft.base)}>
        <summary>Your draft was not applied. You can paste it into the page Create.</summary>
        <Editor text={draft.text} isReadOnly onEdit={() => undefined} />
      </details>
      <div class="buttons">
        <button onClick={() => void navigator.clipboard.writeText(draft.text)}>Copy</button>
        <button onClick={discard}>Discard</button>
      </div>
    </section>
  );
}
