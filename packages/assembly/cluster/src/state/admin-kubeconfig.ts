/**
 * Keeps the two kubeconfigs of a cluster's administrator. Flotilla itself reads only the private one. The published one
 * is what users put in `$KUBECONFIG`, so other tools add their entries to it and change its current context. Those
 * entries may be the only copy of a credential, and are never removed.
 */
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { basename, join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { parseKubeconfig } from '@flotilla/base/kubeconfig';
import { readTextFile } from '@flotilla/base/text-file';
import { type StateDirectory, makeDirectory } from './state-directory.ts';
import { replaceFile } from '@flotilla/base/atomic-file';
import { stateHome } from './state-home.ts';

export type AdminKubeconfigs = Pick<StateDirectory, 'kubeconfig' | 'privateKubeconfig'>;
type Config = Readonly<Record<string, unknown>>;

const lists = ['clusters', 'users', 'contexts'] as const;

/**
 * Returns the kubeconfig that always leads to this cluster. A cluster that has not been started since an upgrade has
 * only the published one.
 */
export function adminKubeconfig({ kubeconfig, privateKubeconfig }: AdminKubeconfigs): string {
  return existsSync(privateKubeconfig) ? privateKubeconfig : kubeconfig;
}

/** Returns the name of a kubeconfig's current context. It avoids the YAML parser, because most commands call it. */
export function currentContextIn(file: string): string | undefined {
  return /(?:^|[{,])\s*"?current-context"?: *["']?([^\s"']+)/m.exec(readTextFile(file))?.[1];
}

/** Returns true if somebody has selected another context in the published kubeconfig. */
export function leadsElsewhere(files: AdminKubeconfigs): boolean {
  return (
    existsSync(files.kubeconfig) && currentContextIn(files.kubeconfig) !== currentContextIn(adminKubeconfig(files))
  );
}

/**
 * Copies the entries of the private kubeconfig into the published one, and preserves all others.
 * @param selects whether to make the cluster's context the current one
 */
export async function publishKubeconfig(
  files: AdminKubeconfigs,
  { selects }: { readonly selects: boolean },
): Promise<void> {
  const text = readFileSync(files.privateKubeconfig, 'utf8');
  const own = JSON.parse(text) as Config;
  const found = await readConfig(files.kubeconfig);
  if (found === undefined) {
    // A file that is no kubeconfig may be somebody's unfinished edit.
    if (existsSync(files.kubeconfig)) renameSync(files.kubeconfig, `${files.kubeconfig}.invalid-${Date.now()}`);
    return replaceFile(files.kubeconfig, text);
  }
  const merged: Record<string, unknown> = { ...own, ...found };
  for (const list of lists) merged[list] = [...entriesIn(own, list), ...foreignEntries(found, own, list)];
  // The user may have set the namespace of the cluster's context.
  const [context] = entriesIn(own, 'contexts');
  const edited = entriesIn(found, 'contexts').find(({ name }) => name === context?.['name'])?.['context'];
  if (isRecord(edited) && isRecord(context?.['context']) && edited['namespace'] !== undefined)
    Object.assign(context['context'], { namespace: edited['namespace'] });
  if (selects) merged['current-context'] = own['current-context'];
  replaceFile(files.kubeconfig, print(merged), { flush: hasForeignEntries(found, own) });
}

/**
 * Saves the entries that others have added to the published kubeconfig, before the state directory is removed.
 * @returns the file that has them now, or undefined if there are none
 */
export async function saveForeignEntries(state: StateDirectory): Promise<string | undefined> {
  const found = await readConfig(state.kubeconfig);
  const own = (await readConfig(state.privateKubeconfig)) ?? {};
  // Without a private kubeconfig, one entry of each kind is what Flotilla wrote.
  const isUntouched = !('contexts' in own) && lists.every((list) => entriesIn(found ?? {}, list).length <= 1);
  if (found === undefined || isUntouched || !hasForeignEntries(found, own)) return undefined;
  const kept: Record<string, unknown> = { ...found };
  for (const list of lists) kept[list] = foreignEntries(found, own, list);
  if (kept['current-context'] === own['current-context']) kept['current-context'] = '';
  const directory = join(stateHome(), 'kept-kubeconfigs');
  makeDirectory(directory);
  const file = join(directory, `${basename(state.root)}-${Date.now()}`);
  replaceFile(file, print(kept), { flush: true });
  return file;
}

/** Returns undefined if the file is missing or is not a YAML or JSON object. An empty file has no entries. */
async function readConfig(file: string): Promise<Config | undefined> {
  if (!existsSync(file)) return undefined;
  const [parsed] = await Promise.allSettled([parseKubeconfig(readTextFile(file))]);
  const config = parsed.status === 'fulfilled' ? (parsed.value ?? {}) : undefined;
  return isRecord(config) ? config : undefined;
}

function entriesIn(config: Config, list: string): readonly Config[] {
  const entries = config[list];
  return Array.isArray(entries) ? entries.filter(isRecord) : [];
}

function foreignEntries(found: Config, own: Config, list: string): readonly Config[] {
  const names = entriesIn(own, list).map(({ name }) => name);
  return entriesIn(found, list).filter(({ name }) => !names.includes(name));
}

function hasForeignEntries(found: Config, own: Config): boolean {
  return lists.some((list) => foreignEntries(found, own, list).length > 0);
}

const print = (config: Config): string => `${JSON.stringify(config, undefined, 2)}\n`;
