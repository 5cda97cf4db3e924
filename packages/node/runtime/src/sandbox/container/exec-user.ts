/** The config of a command that runs in a container as another user, as with `docker exec --user`. */
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';
import { type Accounts, readImageFile, resolveUser } from '@flotilla/oci';
import type { ContainerContext } from '../../process/isolation.ts';
import { type Users, containerUserOf } from '../init/process-steps.ts';
import { readKeptImage } from './image-root.ts';

/**
 * Returns the container's config with another user, and with that user's groups and home.
 * @param user `USER[:GROUP]`, each a name or a number
 * @throws OperatingError `INVALID_CONTAINER`
 */
export function withExecUser(
  config: ContainerConfig,
  user: string,
  { accounts, hasOtherUsers }: Users & { readonly accounts: Accounts },
): ContainerConfig {
  const own = containerUserOf(config);
  const { uid, gid, groups, home } = resolveUser({ image: user, uid: undefined, gid: undefined }, accounts);
  if (!hasOtherUsers && (uid !== 0 || gid !== 0) && (uid !== own.uid || gid !== own.gid)) {
    throw new OperatingError(
      'INVALID_CONTAINER',
      "without subordinate ids a command can run only as root or as the container's user: see `flotilla doctor`",
    );
  }
  // The groups that the pod has added stay. Those of the container's own user do not.
  const { groups: ofOwnUser } = resolveUser({ image: '', uid: own.uid, gid: own.gid }, accounts);
  const security = config.linux?.security_context;
  const added = (security?.supplemental_groups ?? []).filter((id) => !ofOwnUser.includes(id));
  return {
    ...config,
    // The first variable is the home of the container's user. A HOME of the image or the pod comes later, and wins.
    envs: config.envs.map((one, index) => (index === 0 && one.key === 'HOME' ? { key: 'HOME', value: home } : one)),
    linux: {
      ...config.linux,
      security_context: {
        ...security,
        run_as_user: { value: uid },
        run_as_group: { value: gid },
        supplemental_groups: [...new Set([...groups, ...added])],
      },
    },
  };
}

/**
 * Reads the accounts that a running container has now, because entrypoints add and renumber users. Where its file is a symbolic link
 * or unreadable, the image's file counts.
 * @param pid a process of the container
 */
export function readAccounts(context: ContainerContext, pid: number): Accounts {
  const read = (name: string): string =>
    readEtcFile(pid, name) ?? readImageFile(readKeptImage(context)?.layers ?? [], `/etc/${name}`);
  return { passwd: read('passwd'), group: read('group') };
}

/** O_PATH, which Node does not name. Such a descriptor opens no device, and does not wait for a FIFO. */
const pathOnly = 0o10000000;
const accountsMaxBytes = 4 << 20;

/** The container may be hostile, so no link is followed: an absolute one would lead to the machine's files. */
function readEtcFile(pid: number, name: string): string | undefined {
  const opened: number[] = [];
  const open = (path: string, flags: number): number => {
    const descriptor = openSync(path, flags);
    opened.push(descriptor);
    return descriptor;
  };
  try {
    const directory = open(`/proc/${pid}/root/etc`, pathOnly | constants.O_NOFOLLOW | constants.O_DIRECTORY);
    const file = open(`/proc/self/fd/${directory}/${name}`, pathOnly | constants.O_NOFOLLOW);
    const stats = fstatSync(file);
    if (!stats.isFile()) return undefined;
    const bytes = Buffer.alloc(Math.min(stats.size, accountsMaxBytes));
    const length = readSync(open(`/proc/self/fd/${file}`, constants.O_RDONLY | constants.O_NONBLOCK), bytes);
    return bytes.toString('utf8', 0, length);
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'ELOOP', 'EACCES'].includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}
