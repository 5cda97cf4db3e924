/** Purges the trash of the node's volumes when it expires, or when the disk runs short. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { claimOfDirectory } from '@flotilla/api';
import { type EventDraft, nameKey } from '@flotilla/api-client';
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { type TrashEntry, listTrash, listUnfinishedPurges, purgeDirectory, removeTree } from '@flotilla/linux';
import { trackTrashAges } from '../volume/trash-ages.ts';

export interface TrashPurgeOptions {
  readonly root: string;
  readonly trashMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Records an Event about the node. */
  record(event: EventDraft): void;
}

export interface TrashPurge {
  isEmpty(): boolean;
  purgeExpired(): Promise<void>;
  /** Purges one entry after another while `isNeeded` holds: first those of the namespace, and then the oldest. */
  purgeWhile(isNeeded: () => boolean, namespace: string | undefined): Promise<void>;
  /** Purges only the given entries, while `isNeeded` holds. */
  purgeOnly(isNeeded: () => boolean, directories: readonly string[]): Promise<void>;
}

/** How long a directory is left alone after its removal has failed, for example because something is mounted in it. */
const failureHoldMs = 300_000;

export function createTrashPurge({ root, trashMs, clock, logger, record }: TrashPurgeOptions): TrashPurge {
  const retryAtMs = new Map<string, number>();
  const updateAges = trackTrashAges(root, clock);
  const mayTry = (path: string): boolean => (retryAtMs.get(path) ?? -Infinity) <= clock.monotonicMs();
  const attempt = (remove: typeof removeTree, path: string): Promise<void> =>
    remove(path).catch((error: unknown) => {
      retryAtMs.set(path, clock.monotonicMs() + failureHoldMs);
      logger.warn('failed to purge a volume from the trash', { path, reason: errorMessageOf(error) });
    });
  const listEntries = () => listTrash(root).filter(({ directory }) => mayTry(join(root, directory)));

  const purge = async (choose: () => TrashEntry | undefined, type: EventDraft['type'], why: string): Promise<void> => {
    for (;;) {
      // Another node of a local cluster may be freeing enough at this moment, so its purge is completed first.
      const unfinished = listUnfinishedPurges(root).find(mayTry);
      if (unfinished !== undefined) {
        await attempt(removeTree, unfinished);
        continue;
      }
      const { directory } = choose() ?? {};
      if (directory === undefined) return;
      const claim = nameKey(claimOfDirectory(directory) ?? { name: directory });
      logger.info('purging a volume from the trash', { directory, reason: why });
      await attempt(purgeDirectory, join(root, directory));
      if (!existsSync(join(root, directory)))
        record({
          type,
          reason: 'TrashPurged',
          message: `Purged the files of claim ${claim} from the trash, because ${why}`,
        });
    }
  };

  return {
    isEmpty: () => listEntries().length === 0 && !listUnfinishedPurges(root).some(mayTry),
    purgeExpired() {
      const ages = updateAges();
      const isExpired = ({ directory }: TrashEntry): boolean => (ages.get(directory) ?? 0) >= trashMs;
      return purge(() => listEntries().find(isExpired), 'Normal', 'they have expired');
    },
    purgeOnly(isNeeded, directories) {
      const isChosen = ({ directory }: TrashEntry): boolean => directories.includes(directory);
      return purge(() => (isNeeded() ? listEntries().find(isChosen) : undefined), 'Warning', 'they filled the disk');
    },
    purgeWhile(isNeeded, namespace) {
      const choose = (): TrashEntry | undefined => {
        const entries = isNeeded() ? listEntries() : [];
        return entries.find(({ directory }) => claimOfDirectory(directory)?.namespace === namespace) ?? entries[0];
      };
      return purge(choose, 'Warning', 'the disk is short of space');
    },
  };
}
