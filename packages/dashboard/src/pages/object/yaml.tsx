/**
 * An object as YAML, to read and to change. The page judges nothing: the server checks each draft by a dry run, with its admission.
 * A draft keeps the resourceVersion at which it began, so it never overwrites a change that the user has not seen.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { stringify } from 'yaml';
import { pathOf, referenceTo } from '../../objects/kinds.ts';
import { request, sentenceOf } from '../../server/request.ts';

interface Verdict {
  readonly tone: 'good' | 'waiting' | 'bad';
  readonly text: string;
}

interface Editor {
  /** Absent: the text follows the object. */
  readonly draft?: string;
  readonly verdict?: Verdict;
}

const typingPauseMs = 400;

async function write(
  path: string,
  { draft, dryRun }: { readonly draft: string; readonly dryRun: boolean },
): Promise<Verdict> {
  const query = `fieldManager=flotilla-dashboard&fieldValidation=Strict${dryRun ? '&dryRun=All' : ''}`;
  try {
    const { headers } = await request(`${path}?${query}`, {
      method: 'PUT',
      headers: { 'content-type': 'application/yaml' },
      body: draft,
    });
    const text = dryRun ? 'The server would accept this.' : 'Saved.';
    const warnings = headers.get('warning')?.replaceAll('299 - ', '');
    return warnings ? { tone: 'waiting', text: `${text} Warnings: ${warnings}` } : { tone: 'good', text };
  } catch (error) {
    return { tone: 'bad', text: sentenceOf(error) };
  }
}

/** Kubernetes reads YAML 1.1, in which a text such as `yes` needs quotes. */
function yamlOf({ apiVersion, kind, metadata, ...rest }: KubeObject): string {
  return stringify(
    { apiVersion, kind, metadata: { ...metadata, managedFields: undefined }, ...rest },
    { compat: 'yaml-1.1', lineWidth: 0 },
  );
}

export function Yaml({ object }: { readonly object: KubeObject }): VNode {
  const path = pathOf(referenceTo(object));
  const [{ draft, verdict }, setEditor] = useState<Editor>({});

  const submit = async ({ dryRun }: { readonly dryRun: boolean }): Promise<void> => {
    if (draft === undefined) return;
    const answer = await write(path, { draft, dryRun });
    const isSaved = !dryRun && answer.tone !== 'bad';
    // An answer about a draft that has changed since is dropped.
    setEditor((now) => (now.draft === draft ? { ...(!isSaved && { draft }), verdict: answer } : now));
  };
  useEffect(() => {
    const timer = setTimeout(() => void submit({ dryRun: true }), typingPauseMs);
    return () => clearTimeout(timer);
  }, [draft]);

  return (
    <section aria-label="Editor">
      <textarea
        class="screen"
        aria-label="YAML"
        spellcheck={false}
        wrap="off"
        value={draft ?? yamlOf(object)}
        onInput={(event) => setEditor({ draft: event.currentTarget.value })}
      />
      <div class="bar">
        <p role="status" class={verdict ? `notice ${verdict.tone}` : 'quiet'}>
          {verdict?.text ?? 'The server validates your changes as you type.'}
        </p>
        <button disabled={draft === undefined} onClick={() => setEditor({})}>
          Discard
        </button>
        <button disabled={draft === undefined} onClick={() => void submit({ dryRun: false })}>
          Save
        </button>
      </div>
    </section>
  );
}
