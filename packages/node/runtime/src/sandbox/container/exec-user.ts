/** Derives the config for a command that runs in a container as a different user, as with `docker exec --user`. */
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';
import { type Accounts, readImageFile, resolveUser } from '@flotilla/oci';
import { containerUserOf } from '../../process/container-user.ts';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Users } from '../init/process-steps.ts';
import { readKeptImage } from './image-root.ts';

/**
 * Returns the container's config with a different user, and with that user's groups and home directory.
 * @param user `USER[:GROUP]`, where each part is a name or a number
 * @throws OperatingError `INVALID_CONTAINER` if the user is unknown, or cannot be used without subordinate IDs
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
  // Keep the supplemental groups that the pod spec added, but drop the groups that belong to the container's original
  // user.
  const { groups: ofOwnUser } = resolveUser({ image: '', uid: own.uid, gid: own.gid }, accounts);
  const security = config.linux?.security_context;
  const present = security?.supplemental_groups ?? [];
  const merged = [...new Set([...groups, ...present.filter((id) => !ofOwnUser.includes(id))])];
  return {
    ...config,
    // Only a HOME in the first position is replaced, because that is the default for the container's user. A HOME set
    // by the image or the pod comes later and still wins.
    envs: config.envs.map((one, index) => (index === 0 && one.key === 'HOME' ? { key: 'HOME', value: home } : one)),
    linux: {
      ...config.linux,
      security_context: {
        ...security,
        run_as_user: { value: uid },
        run_as_group: { value: gid },
        supplemental_groups: security?.supplemental_groups_policy === 'Strict' ? present : merged,
      },
    },
  };
}

/**
 * Reads the current /etc/passwd and /etc/group of a running container, because entrypoints often add or renumber users.
 * If a file is a symlink or unreadable, the image's version is used.
 * @param pid the PID of any process in the container
 */
export function readAccounts(context: ContainerContext, pid: number): Accounts {
  const read = (name: string): string =>
    readEtcFile(pid, name) ?? readImageFile(readKeptImage(context)?.layers ?? [], `/etc/${name}`);
  return { passwd: read('passwd'), group: read('group') };
}

/**
 * The value of Linux's `O_PATH` flag, for which Node.js has no constant. Opening a file with it does not open a device
 * or block on a FIFO.
 */
const pathOnly = 0o10000000;
const accountsMaxBytes = 4 << 20;

/**
 * Reads a regular file from a running container's /etc, or returns undefined. Symlinks are not followed, because a
 * hostile container could point one at the host's files.
 */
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
