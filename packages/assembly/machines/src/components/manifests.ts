/** Applies a server's folder of manifests, and notes on its Node what fails. It never deletes an object. */
import { existsSync } from 'node:fs';
import { createTaskGroup, endAll, sleep } from '@flotilla/base';
import { type Component, requireProvided } from '@flotilla/cluster';
import { connectionTo } from '@flotilla/cluster/kube';
import { followManifestFolder } from '@flotilla/cluster/manifest-folder';
import { startNetworkReport } from '@flotilla/cluster/network-report';
import { configReport } from '../config/agreement.ts';

export interface ManifestsOptions {
  readonly nodeName: string;
  readonly folder: string;
  /** Whether the config names the folder. If not, it is no problem that it is missing. */
  readonly isRequired: boolean;
}

const missingFolderPollMs = 5_000;
/** A rejection may quote all of a large object. */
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
      while (!signal.aborted && !isWanted()) await sleep(clock, missingFolderPollMs, signal);
      const tell = (result: string): void => logger.info('a file of manifests is applied', { result });
      const connect = () => connectionTo(admin.access);
      await followManifestFolder({ folder, connect, server: nodeName, tell, onProblem, clock, signal });
    });
    return Promise.resolve({
      stopped: group.stopped,
      close: () => endAll([() => group.close(), () => report.close()]),
    });
  },
};
