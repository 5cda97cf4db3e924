/**
 * CodeMirror components that show YAML in a viewer, an editor or a diff. The syntax colors are defined in `style.css`.
 */
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { yaml } from '@codemirror/lang-yaml';
import { foldGutter, syntaxHighlighting } from '@codemirror/language';
import { diff, unifiedMergeView } from '@codemirror/merge';
import { searchKeymap } from '@codemirror/search';
import { EditorState, type Extension, Transaction } from '@codemirror/state';
import { EditorView, keymap, lineNumbers, placeholder } from '@codemirror/view';
import { classHighlighter } from '@lezer/highlight';
import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { formatYaml } from '../server/drafts.ts';

/**
 * Limits on the work of the diff algorithm. Beyond them it returns a coarser diff, so that a large document cannot
 * freeze the page.
 */
const diffConfig = { scanLimit: 20_000, timeout: 200 };

function extensionsOf(label: string): Extension {
  return [
    yaml(),
    syntaxHighlighting(classHighlighter),
    lineNumbers(),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ 'aria-label': label }),
    keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap]),
  ];
}

interface EditorProps {
  readonly text: string;
  /** True if the text cannot be edited. Changes to this prop after the first render are ignored. */
  readonly isReadOnly: boolean;
  /** Placeholder text that is shown while the editor is empty. */
  readonly hint?: string;
  onEdit(text: string): void;
}

export function Editor({ text, isReadOnly, hint, onEdit }: EditorProps): VNode {
  const place = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const listener = useRef(onEdit);
  listener.current = onEdit;

  useLayoutEffect(() => {
    if (!place.current) return undefined;
    const edits = EditorView.updateListener.of(({ transactions, state }) => {
      if (transactions.some((one) => one.docChanged && !one.annotation(Transaction.remote)))
        listener.current(state.doc.toString());
    });
    const extensions = [extensionsOf('YAML'), foldGutter(), history(), EditorState.readOnly.of(isReadOnly), edits];
    view.current = new EditorView({
      parent: place.current,
      doc: text,
      extensions: [extensions, hint ? placeholder(hint) : []],
    });
    return () => view.current?.destroy();
  }, []);

  useLayoutEffect(() => {
    const shown = view.current?.state.doc.toString() ?? text;
    if (shown === text) return;
    // Replace only the parts that differ, so that the cursor position and the folded regions are preserved.
    const changes = diff(shown, text, diffConfig).map(({ fromA, toA, fromB, toB }) => ({
      from: fromA,
      to: toA,
      insert: text.slice(fromB, toB),
    }));
    view.current?.dispatch({ changes, annotations: [Transaction.remote.of(true), Transaction.addToHistory.of(false)] });
  }, [text]);

  return <div class="screen code" ref={place} />;
}

export function Diff({ before, after }: Readonly<Record<'before' | 'after', unknown>>): VNode {
  const place = useRef<HTMLDivElement>(null);
  const [original, doc] = [formatYaml(before), formatYaml(after)];
  useLayoutEffect(() => {
    if (!place.current) return undefined;
    const merge = unifiedMergeView({ original, diffConfig, mergeControls: false, collapseUnchanged: { margin: 4 } });
    const view = new EditorView({
      parent: place.current,
      doc,
      extensions: [extensionsOf('Diff'), EditorState.readOnly.of(true), merge],
    });
    return () => view.destroy();
  }, [original, doc]);
  return original === doc ? <p class="quiet">Nothing would change.</p> : <div class="screen code diff" ref={place} />;
}
