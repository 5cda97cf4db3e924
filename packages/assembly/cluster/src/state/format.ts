/**
 * Tells the format of a state directory, which is the same for local clusters and machines. A start migrates an earlier
 * format (see `migration/`), and refuses a newer one. The commands that stop or remove a cluster work on any state
 * without a format file, even if it is too old to be migrated.
 *
 * | format | written by              | recognized by                          |
 * | ------ | ----------------------- | -------------------------------------- |
 * | 0      | commit 3678cf01         | files that earlier builds didn't write |
 * | 1      | 0.1.0 and later         | the file `format`                      |
 */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { OperatingError } from '@flotilla/base';

/** Increment this version when the previous release would misread a state directory, and add a migration and a fixture. */
export const stateFormat = 1;

type StatePaths = Readonly<
  Record<'root' | 'format' | 'machine' | 'addresses' | 'pki' | 'storePki' | 'volumes', string>
>;

/** Returns the directory in which format 0 and earlier builds kept the data of the store. */
export const developmentStore = ({ root }: StatePaths): string => join(root, 'brain');

/** Returns true if the directory has a cluster's state but no format version. Volumes alone, which `leave` keeps, are no state. */
export function isDevelopmentState(state: StatePaths): boolean {
  const hasState = [state.machine, state.storePki, developmentStore(state)].some((path) => existsSync(path));
  return hasState && !existsSync(state.format);
}

export function hasFormat0(state: StatePaths): boolean {
  if (!isDevelopmentState(state)) return false;
  if (existsSync(state.machine)) return existsSync(state.addresses);
  const nodes = join(state.root, 'nodes');
  const hasOlderNode = existsSync(nodes) && readdirSync(nodes).some((name) => isOlderNode(join(nodes, name)));
  const hasStore = existsSync(developmentStore(state)) || existsSync(join(state.root, 'store'));
  return existsSync(state.storePki) && hasStore && !hasOlderNode && basename(dirname(state.root)) !== '.flotilla';
}

const isOlderNode = (node: string): boolean => existsSync(join(node, 'pods')) && !existsSync(join(node, 'var-log'));

/**
 * Checks, without changing anything, that a state directory is new or has this release's format.
 * @throws OperatingError `STATE_NOT_MIGRATED` if the next start will migrate it, `STATE_TOO_OLD`, `STATE_TOO_NEW`, or
 *   `STATE_BROKEN` if the version is unreadable
 */
export function checkStateFormat(state: StatePaths): void {
  if (hasFormat0(state)) {
    const restart = existsSync(state.machine) ? '`systemctl restart flotilla`' : '`flotilla down` and `flotilla up`';
    const text = `${state.root} was written by an earlier Flotilla, and is upgraded at its next start: run ${restart}`;
    throw new OperatingError('STATE_NOT_MIGRATED', text);
  }
  if (isDevelopmentState(state)) throw new OperatingError('STATE_TOO_OLD', describeOlderState(state));
  if (!existsSync(state.format)) return;
  const found = Number(readFileSync(state.format, 'utf8'));
  if (found === stateFormat) return;
  if (found > stateFormat) {
    const text = `${state.root} was written by a newer Flotilla (format ${found}; this one reads format ${stateFormat}): install that version again`;
    throw new OperatingError('STATE_TOO_NEW', text);
  }
  const text = `${state.format} is damaged: if this version of Flotilla last ran the cluster, write ${stateFormat} into that file`;
  throw new OperatingError('STATE_BROKEN', text);
}

function describeOlderState(state: StatePaths): string {
  return (
    `${state.root} is the state of a development build before commit 3678cf01, which this version can't use. ` +
    `Nothing in it was changed. The files of its volumes are in ${state.volumes}.\n${describeRemedy(state)}. See docs/guides/upgrading.md`
  );
}

function describeRemedy(state: StatePaths): string {
  const detour = 'To keep the cluster, start and stop it once with a build of commit 3678cf01';
  if (existsSync(state.machine))
    return `${detour}. \`flotilla leave\` cleans this machine, and keeps the files of the volumes`;
  // `leave` keeps the store's directory if a disk is mounted there.
  if (!existsSync(state.pki))
    return `Only its store is in the way: unmount ${developmentStore(state)} if it is a mount point, and move it elsewhere`;
  return `${detour}. \`up --name OTHER\` starts a new cluster beside it. \`down\` still stops it, and \`destroy\` deletes it with its volumes`;
}
