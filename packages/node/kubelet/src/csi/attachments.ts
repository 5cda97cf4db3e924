/**
 * Implements the kubelet's part of volume attachment. The kubelet adds a volume to the Node's `volumesInUse` before it
 * checks `volumesAttached`, and removes it only after the volume is unstaged. The attach/detach controller uses the
 * opposite order, so a mounted volume is never detached.
 */
import { type Node, deepEqual, nodes, volumeAttachments } from '@flotilla/api';
import { type ApiClient, awaitCondition } from '@flotilla/api-client';
import { type Clock, type Logger, OperatingError, createLock, repeat } from '@flotilla/base';
import { type VolumeId, sha256, uniqueVolumeName } from './layout.ts';
import type { VolumeRecords } from './volume-records.ts';

export interface Attachments {
  /**
   * Reports the volume as in use, and waits until it is attached to the node. The volume must already be in `records`.
   * @returns the `publish_context`
   * @throws OperatingError `MOUNT_FAILED` if the volume is not attached within some seconds
   */
  waitFor(volume: VolumeId, signal: AbortSignal): Promise<Readonly<Record<string, string>>>;
  /** Sets the Node's `volumesInUse` to the recorded volumes that need attachment. */
  reportInUse(): Promise<Node>;
  /** Runs a loop that corrects the Node's `volumesInUse` after a write has failed or the Node has been recreated. */
  run(): Promise<void>;
}

export interface AttachmentOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  readonly records: VolumeRecords;
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * The kubelet's shutdown signal. Writes to the Node do not use a pod's signal, because an aborted write could still
   * be applied after the next write.
   */
  readonly signal: AbortSignal;
  currentNode(): Node | undefined;
}

/** When this time is up, the pod gets an Event and its worker retries. */
const attachTimeoutMs = 15_000;
const repairMs = 10_000;

export function createAttachments(options: AttachmentOptions): Attachments {
  const { client, nodeName: name, records, clock, logger, signal: closing } = options;
  const exclusively = createLock();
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
    exclusively(() => {
      const patch = { type: 'application/merge-patch+json', body: { status: { volumesInUse: inUse() } } } as const;
      return client.resource(nodes).patch({ name }, patch, { subresource: 'status', signal: closing });
    });
  return {
    reportInUse,
    async waitFor(volume, signal) {
      const isListed = (node: Node | undefined): boolean =>
        node?.status?.volumesAttached?.some((one) => one.name === uniqueVolumeName(volume)) === true;
      // The kubelet's cached Node won't do, because it may be older than the report.
      const wait = { name, clock, signal, timeoutMs: attachTimeoutMs };
      const isAttached = isListed(await reportInUse()) || (await awaitCondition(client, nodes, isListed, wait));
      const attachment = `csi-${sha256(`${volume.handle}${volume.driver}${name}`)}`;
      const found = isAttached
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
      const warning = { logger, message: 'failed to report the volumes in use' };
      const round = async (): Promise<void> => {
        const node = options.currentNode();
        if (node && !deepEqual(node.status?.volumesInUse ?? [], inUse())) await reportInUse();
      };
      await repeat(round, { clock, signal: closing, periodMs: repairMs, warning });
    },
  };
}
