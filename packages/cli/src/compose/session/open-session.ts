/** Opens the session of a compose command that works on a cluster, with the loaded project and an API client. */
import type { ApiClient } from '@flotilla/api-client';
import { createTaskGroup, errorCodeOf, isLoopbackAddress } from '@flotilla/base';
import { toObjectName } from '@flotilla/compose';
import { type Project, projectNamespace, readState, storedProject, requireService } from '@flotilla/compose/project';
import { chooseNode } from '../../cluster-choice/choose-cluster.ts';
import type { Interrupts } from '../../terminal/pod-wait.ts';
import type { CommandWaits } from '../../terminal/waits.ts';
import { restrictAccess } from '@flotilla/compose/commands/session/read-only-cluster';
import { type Invocation, loadInvokedProject } from '@flotilla/compose/commands/session/load';
import { type ClusterRequest, type ProjectCluster, withProjectCluster } from './project-cluster.ts';
import type { Session } from '@flotilla/compose/commands/session/session';

export interface ClusterInvocation extends Invocation, Pick<Interrupts, 'forwardSignals'> {
  /**
   * True if the command only acts on services that exist in the cluster, so that the project's name can replace the
   * compose file. Default: false.
   */
  readonly worksByName?: boolean;
  readonly clusterRequest: ClusterRequest;
  readonly waits?: CommandWaits | undefined;
}

export async function withSession<T>(
  invocation: ClusterInvocation,
  use: (session: Session & Pick<ProjectCluster, 'choice'>) => Promise<T>,
): Promise<T> {
  const source = await findProject(invocation);
  return withProjectCluster(invocation.clusterRequest, source, async (cluster) => {
    const node = chooseNode(cluster.choice);
    const host = new URL(cluster.access.server).hostname.replace(/^\[|\]$/g, '');
    const isLocal = node === undefined && (host === 'localhost' || isLoopbackAddress(host));
    const sharesImages = isLocal || node !== undefined;
    const project = typeof source === 'string' ? await readStoredProject(cluster.api, source, invocation) : source;
    const [namespace, group] = [projectNamespace(project), createTaskGroup()];
    const { command, isDryRun } = invocation.clusterRequest;
    const access = isDryRun ? restrictAccess(cluster.access, command) : cluster.access;
    try {
      return await use({ ...invocation, ...cluster, access, project, namespace, node, isLocal, sharesImages, group });
    } finally {
      await group.close();
    }
  });
}

/**
 * Returns the project loaded from its compose file, or only the project's name if it is to be read from the cluster. As
 * in Docker Compose, `-p` without `-f` selects the project in the cluster and ignores any compose file in the current
 * directory, and `COMPOSE_PROJECT_NAME` is used if no compose file is found.
 */
async function findProject(invocation: ClusterInvocation): Promise<Project | string> {
  const { projectName, file } = invocation.projectFlags;
  const takesName = invocation.worksByName === true && file === undefined;
  if (takesName && projectName) return projectName;
  try {
    const project = await loadInvokedProject(invocation, { startsServices: !invocation.worksByName });
    for (const name of invocation.services) requireService(project, name);
    return project;
  } catch (error) {
    const name = invocation.env['COMPOSE_PROJECT_NAME'];
    if (takesName && name && errorCodeOf(error) === 'COMPOSE_NOT_FOUND') return name;
    throw error;
  }
}

async function readStoredProject(
  api: ApiClient,
  name: string,
  { services, env, report }: Invocation,
): Promise<Project> {
  const state = await readState({ api, namespace: toObjectName(name) });
  for (const service of services) if (!state.has(service)) report(`warning: project ${name} has no service ${service}`);
  const environment = new Map(Object.entries(env).filter((one): one is [string, string] => one[1] !== undefined));
  return storedProject(state, { name, environment, mentioned: services });
}
