/** YAML in CodeMirror: to read, to edit, or as a diff. The colors are in `style.css`. */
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

/** Beyond these limits a diff gets coarser, so that it can't freeze the page. */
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
  /** Fixed for the life of the editor. */
  readonly isReadOnly: boolean;
  /** Shown while the text is empty. */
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
    // Replacing only what differs keeps the cursor and the folds.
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
