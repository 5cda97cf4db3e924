/**
 * This component annotates a machine's Node with the earliest expiry time of its certificates, and the time of its last
 * snapshot.
 */
import { nodeReport, nodes } from '@flotilla/api';
import { createTaskGroup, repeat } from '@flotilla/base';
import { type Component, firstExpiryMs, stateDirectoryAt } from '@flotilla/cluster';
import { startWithClient } from '@flotilla/api-client/daemon';
import { listSnapshots } from '../snapshots/snapshot-files.ts';

export interface NodeReportOptions {
  readonly nodeName: string;
  readonly kubeconfig: string;
  readonly stateDirectory: string;
  /**
   * Additional Node annotations, which are constant while the machine is running. A null value removes the annotation.
   */
  readonly annotations?: Readonly<Record<string, string | null>>;
}

const periodMs = 30_000;

export const nodeReporter: Component<NodeReportOptions> = {
  start({ nodeName: name, kubeconfig, stateDirectory, annotations: fixed }, context) {
    const [logger, clock, state] = [context.logger(), context.clock, stateDirectoryAt(stateDirectory)];
    return startWithClient({ kubeconfig, transport: 'grpc', fieldManager: 'flotilla-report' }, (client) => {
      const group = createTaskGroup();
      const { signal } = group;
      const publish = async (): Promise<void> => {
        const annotations = {
          ...fixed,
          [nodeReport.certificatesExpire]: timeOrNull(firstExpiryMs(state, name)),
          [nodeReport.lastSnapshot]: timeOrNull(listSnapshots(state.snapshots).at(-1)?.takenMs),
        };
        const patch = { type: 'application/merge-patch+json', body: { metadata: { annotations } } } as const;
        await client.resource(nodes).patch({ name }, patch, { signal });
      };
      const warning = { logger, message: "failed to publish this machine's status" };
      group.run('node report', () => repeat(publish, { clock, signal, periodMs, initialDelayMs: 3_000, warning }));
      return Promise.resolve(group);
    });
  },
};

const timeOrNull = (ms: number | undefined): string | null => (ms === undefined ? null : new Date(ms).toISOString());
