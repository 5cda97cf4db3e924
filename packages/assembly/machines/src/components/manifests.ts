/**
 * This component applies a server's folder of manifests, and reports failures in an annotation on the server's Node. It
 * never deletes an object.
 */
import { existsSync } from 'node:fs';
import { createTaskGroup, endAll, repeat } from '@flotilla/base';
import { type Component, requireProvided } from '@flotilla/cluster';
import { createRestClient } from '@flotilla/api-client';
import { followManifestFolder } from '@flotilla/cluster/manifest-folder';
import { startNetworkReport } from '@flotilla/network';
import { configReport } from '../config/agreement.ts';

export interface ManifestsOptions {
  readonly nodeName: string;
  readonly folder: string;
  /** True if the config explicitly sets the folder. If false, a missing folder is not reported as a problem. */
  readonly isRequired: boolean;
}

const missingFolderPollMs = 5_000;
/** The length to which a reported problem is truncated, because an API error may quote a large object in full. */
const problemMaxLength = 1_000;

export const manifests: Component<ManifestsOptions> = {
  start({ nodeName, folder, isRequired }, context) {
    const admin = requireProvided(context.shared.admin, "the administrator's client");
    const [client, logger, clock] = [admin.api, context.logger(), context.clock];
    const report = startNetworkReport({ client, nodeName, annotation: configReport.manifestsProblem, clock, logger });
    const isWanted = (): boolean => isRequired || existsSync(folder);
    let lastProblem: string | undefined;
    const onProblem = (found: string | undefined): void => {
      const problem = found !== undefined && isWanted() ? found.slice(0, problemMaxLength) : undefined;
      if (problem !== undefined && problem !== lastProblem)
        logger.warn('failed to apply the manifests', { reason: problem });
      report.set((lastProblem = problem));
    };
    const group = createTaskGroup();
    group.run('manifests', async (signal) => {
      await repeat(() => (isWanted() ? 'stop' : undefined), { clock, signal, periodMs: missingFolderPollMs });
      const tell = (result: string): void => logger.info('applied a manifest file', { result });
      const connect = (limits: object) => createRestClient({ ...admin.access, ...limits });
      await followManifestFolder({ folder, connect, server: nodeName, tell, onProblem, clock, signal });
    });
    return Promise.resolve({
      stopped: group.stopped,
      close: () => endAll([() => group.close(), () => report.close()]),
    });
  },
};
