/**
 * Recognizes a directory that holds the data of another store. A member that started there would be healthy and empty,
 * with authentication off. Unknown files are no obstacle: file systems and Helm charts leave some in a data directory.
 */
import { join } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import type { Files } from './files.ts';

interface OtherStore {
  readonly owner: string;
  /** The subdirectories to look in. The empty string is the directory itself. */
  readonly places: readonly string[];
  readonly fileName: RegExp;
  readonly remedy: string;
}

const importFromEtcd =
  'To import it, start etcd on it again, run `etcdctl snapshot save FILE`, and then run ' +
  '`flotilla store restore FILE` with the flags of this member and a new --data-dir (and --wal-dir, if it has one)';
const useAnother = 'Use another data directory';

const otherStores: readonly OtherStore[] = [
  { owner: 'etcd', places: ['member/snap', 'snap'], fileName: /^db$|\.snap$/, remedy: importFromEtcd },
  { owner: 'etcd', places: ['member/wal', 'wal', ''], fileName: /^\w{16}-\w{16}\.wal$/, remedy: importFromEtcd },
  { owner: 'a single member', places: [''], fileName: /^witness$/, remedy: 'Open it with `flotilla store`' },
  { owner: 'an embedded store', places: [''], fileName: /^peer-ports\.json$/, remedy: 'Open it with `startStore`' },
  { owner: 'an embedded member', places: [''], fileName: /^member-founded$/, remedy: 'Open it with `startMember`' },
  { owner: 'kine', places: [''], fileName: /^state\.db$/, remedy: useAnother },
  { owner: 'Consul, Nomad or Vault', places: ['raft'], fileName: /^(raft\.db|wal)$/, remedy: useAnother },
  { owner: 'ZooKeeper', places: ['version-2'], fileName: /^(log|snapshot)\./, remedy: useAnother },
];

/**
 * Checks that a directory holds no other store's data.
 * @param options.names the names in the directory
 * @param options.expected whose data the caller can open
 * @throws OperatingError `DATA_FOREIGN` if it does.
 */
export async function rejectOtherStores(
  files: Files,
  directory: string,
  {
    names,
    expected,
  }: {
    readonly names: readonly string[];
    readonly expected: 'a single member' | 'an embedded store' | 'an embedded member';
  },
): Promise<void> {
  const listPlace = async (place: string): Promise<readonly string[]> => {
    if (place === '') return names;
    return names.some((name) => `${place}/`.startsWith(`${name}/`))
      ? await listUnlessFile(files, join(directory, place))
      : [];
  };
  for (const { owner, places, fileName, remedy } of otherStores.filter((store) => store.owner !== expected)) {
    for (const place of places) {
      const found = (await listPlace(place)).find((name) => fileName.test(name));
      if (found === undefined) continue;
      const what = `${directory} holds the data of ${owner} (${join(place, found)})`;
      throw new OperatingError('DATA_FOREIGN', `${what}. Nothing was changed. ${remedy}`);
    }
  }
}

export async function listUnlessFile(files: Files, path: string): Promise<readonly string[]> {
  try {
    return await files.list(path);
  } catch (error) {
    if (errorCodeOf(error) === 'ENOTDIR') return [];
    throw error;
  }
}
