/**
 * The kubelet's half of attaching. It lists a volume in the Node's `volumesInUse` before it looks at `volumesAttached`, and until
 * the volume is unstaged. The controller does the reverse, so a mounted volume is never detached.
 */
import { type Node, deepEqual, nodes, volumeAttachments } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, OperatingError, errorMessageOf, sleep } from '@flotilla/base';
import { createKeyedLock } from '../pod/keyed-lock.ts';
import { type VolumeId, sha256, uniqueVolumeName } from './layout.ts';
import type { VolumeRecords } from './volume-records.ts';

export interface Attachments {
  /**
   * Call it once the volume has a record.
   * @returns the `publish_context` @throws OperatingError `MOUNT_FAILED` if the volume is not attached within some seconds
   */
  waitFor(volume: VolumeId, signal: AbortSignal): Promise<Readonly<Record<string, string>>>;
  /** Writes `volumesInUse` as the records have it. */
  reportInUse(): Promise<Node>;
  /** Repairs `volumesInUse` after a failed write, or in a new Node. */
  run(): Promise<void>;
}

export interface AttachmentOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  readonly records: VolumeRecords;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The kubelet's own. A write that a pod had aborted could overtake the next one. */
  readonly signal: AbortSignal;
  currentNode(): Node | undefined;
}

/** After these pauses the pod gets an event, and its worker tries again. */
const pausesMs = [100, 200, 400, 800, 1500, 2000, 2000, 2000, 2000, 2000, 2000];
const repairMs = 10_000;

export function createAttachments(options: AttachmentOptions): Attachments {
  const { client, nodeName: name, records, clock, logger, signal: closing } = options;
  const exclusively = createKeyedLock();
  const inUse = (): readonly string[] =>
    [
      ...new Set(
        records
          .list()
          .filter(({ needsAttachment }) => needsAttachment)
          .map(uniqueVolumeName),
      ),
    ].sort();
  const reportInUse = (): Promise<Node> =>
    exclusively(name, () => {
      const patch = { type: 'application/merge-patch+json', body: { status: { volumesInUse: inUse() } } } as const;
      return client.resource(nodes).patch({ name }, patch, { subresource: 'status', signal: closing });
    });
  return {
    reportInUse,
    async waitFor(volume, signal) {
      const isListed = ({ status }: Node): boolean =>
        status?.volumesAttached?.some((one) => one.name === uniqueVolumeName(volume)) === true;
      let node = await reportInUse();
      for (const pauseMs of pausesMs) {
        if (isListed(node)) break;
        await sleep(clock, pauseMs, signal);
        node = await client.resource(nodes).get({ name }, { signal });
      }
      const attachment = `csi-${sha256(`${volume.handle}${volume.driver}${name}`)}`;
      const found = isListed(node)
        ? await client.resource(volumeAttachments).get({ name: attachment }, { signal })
        : undefined;
      if (found?.status?.attached === true && found.metadata.deletionTimestamp === undefined)
        return found.status.attachmentMetadata ?? {};
      throw new OperatingError(
        'MOUNT_FAILED',
        `the volume is not attached to the node yet: see the VolumeAttachment ${attachment}`,
      );
    },
    async run() {
      while (!closing.aborted) {
        const node = options.currentNode();
        if (node && !deepEqual(node.status?.volumesInUse ?? [], inUse())) {
          await reportInUse().catch((error: unknown) =>
            logger.warn('failed to report the volumes in use', { reason: errorMessageOf(error) }),
          );
        }
        await sleep(clock, repairMs, closing);
      }
    },
  };
}
