/**
 * Edits a user's kubeconfig file. Edits preserve unrelated entries, unknown fields, comments, the file's mode and
 * owner, and any symlink to the file. A file that cannot be parsed is not modified.
 */
import { chmodSync, chownSync, existsSync, lstatSync, mkdirSync, realpathSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, escapeControlCharacters } from '@flotilla/base';
import { readTextFile } from '@flotilla/base/text-file';
import { formatYaml, formatYamlDocument } from '@flotilla/base/format-yaml';
import { coreScalars, parseYaml } from '@flotilla/base/parse-yaml';
import { replaceFile } from '@flotilla/base/atomic-file';
import { type Document, type YAMLMap, YAMLSeq, isMap, isSeq, parseDocument, visit } from 'yaml';
import { kubeconfigNames } from '../state/context-name.ts';
import { whileLocked } from '../state/records.ts';

const kinds = ['cluster', 'user', 'context'] as const;
type EntryKind = (typeof kinds)[number];

/**
 * Applies `edit` to a kubeconfig while holding its lock, and saves the result if it changed. Creates the file if it is
 * missing.
 * @throws OperatingError `INVALID_KUBECONFIG` if the file is not a valid kubeconfig, or `FILE_LOCKED` if the lock
 *   cannot be acquired
 */
export function editKubeconfig<T>(file: string, edit: (document: Document) => T): Promise<T> {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  return whileLocked(file, () => {
    const target = lstatSync(file, { throwIfNoEntry: false }) ? realpathSync(file) : file;
    const source = existsSync(target) ? readTextFile(target) : '';
    const isJson = source.trimStart().startsWith('{');
    const document = parseForEditing(source, { file, isJson });
    document.contents ??= document.createNode({ apiVersion: 'v1', kind: 'Config' });
    checkShape(document, file);
    const print = (): string =>
      escapeControlCharacters(
        isJson ? `${JSON.stringify(document, undefined, 2)}\n` : formatYamlDocument(document, { indentSeq: false }),
      );
    const before = print();
    const result = edit(document);
    if (print() !== before) save(target, print());
    return result;
  });
}

/**
 * Parses with the library that preserves comments. It is stricter than kubectl, so a file that only it rejects loses its
 * comments, as every file does that kubectl edits.
 */
function parseForEditing(
  source: string,
  { file, isJson }: { readonly file: string; readonly isJson: boolean },
): Document {
  // YAML's failsafe schema parses numbers as strings, so a password such as 0123 is written back unchanged.
  const parse = (text: string): Document =>
    parseDocument(text, isJson ? {} : { schema: 'failsafe', customTags: ['null'] });
  const document = parse(source);
  if (document.errors.length === 0) return document;
  const { value } = parseYaml(source, {
    scalars: coreScalars,
    allowsRepeatedKeys: true,
    mergesInOrder: true,
    fail: (reason, { line }) => unchanged(file, `line ${line}: ${reason}`),
  });
  return parse(formatYaml(value));
}

function unchanged(file: string, problem: string): OperatingError {
  return new OperatingError('INVALID_KUBECONFIG', `${file} is unchanged: ${problem}`);
}

function checkShape(document: Document, file: string): void {
  const hasList = (kind: EntryKind): boolean => isSeq(document.get(`${kind}s`) ?? new YAMLSeq());
  const fits = isMap(document.contents) && (document.get('kind') ?? 'Config') === 'Config' && kinds.every(hasList);
  if (!fits) throw unchanged(file, 'not a kubeconfig');
}

function save(file: string, content: string): void {
  const old = statSync(file, { throwIfNoEntry: false });
  replaceFile(file, content, { flush: true });
  if (!old) return;
  chmodSync(file, old.mode);
  if (process.getuid?.() === 0) chownSync(file, old.uid, old.gid);
}

function listOf(document: Document, kind: EntryKind): YAMLSeq {
  const list = document.get(`${kind}s`);
  return isSeq(list) && list.items.length > 0 ? list : new YAMLSeq();
}

export function findEntry(document: Document, kind: EntryKind, name: string): YAMLMap | undefined {
  return listOf(document, kind)
    .items.filter((item) => isMap(item))
    .find((entry) => entry.get('name') === name);
}

/**
 * Creates a kubeconfig entry, or sets the given fields on an existing one. Other fields, such as the namespace of a
 * context, are preserved.
 */
export function setEntry(
  document: Document,
  kind: EntryKind,
  name: string,
  fields: Readonly<Record<string, string>>,
): void {
  const [list, entry] = [listOf(document, kind), findEntry(document, kind, name)];
  if (!entry) {
    list.add(document.createNode({ name, [kind]: fields }));
    document.set(`${kind}s`, list);
    return;
  }
  for (const [field, value] of Object.entries(fields)) {
    entry.setIn([kind, field], value);
    // Remove the embedded form of the field, such as `client-key-data`, which `kubectl config view --flatten` writes.
    // kubectl rejects an entry that has both the file path and the embedded data.
    entry.deleteIn([kind, `${field}-data`]);
  }
}

/** Renames the cluster, user and context entries of a local cluster, and updates all references to them. */
export function renameEntries(document: Document, context: { readonly from: string; readonly to: string }): void {
  const [from, to] = [Object.values(kubeconfigNames(context.from)), Object.values(kubeconfigNames(context.to))];
  visit(document, {
    Scalar(_, node) {
      node.value = to[from.indexOf(String(node.value))] ?? node.value;
    },
  });
}

/**
 * Removes a local cluster's entries from a kubeconfig, including a context that the user has renamed. If a removed
 * context was the current one, `current-context` is cleared.
 */
export function removeEntries(document: Document, contextName: string): void {
  const { clusterName, user } = kubeconfigNames(contextName);
  const remove = (kind: EntryKind, isOurs: (entry: YAMLMap) => boolean): void => {
    const list = listOf(document, kind);
    list.items = list.items.filter((entry) => !(isMap(entry) && isOurs(entry)));
    if (list.items.length === 0) list.flow = true;
  };
  const isOurContext = (entry: YAMLMap): boolean =>
    entry.getIn(['context', 'cluster']) === clusterName && entry.getIn(['context', 'user']) === user;
  const current = findEntry(document, 'context', String(document.get('current-context')));
  if (current && isOurContext(current)) document.set('current-context', '');
  remove('context', isOurContext);
  remove('cluster', (entry) => entry.get('name') === clusterName);
  remove('user', (entry) => entry.get('name') === user);
}
