/**
 * Records in a Node annotation why the kubelet or the proxy cannot repair its network configuration, so that
 * `flotilla status` can show the problem.
 */
import { nodes } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type Logger, type NextRound, createTaskGroup, errorMessageOf, repeat } from '@flotilla/base';

interface NetworkReportOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The key of the annotation to write, such as `networkReport.kubelet` or `networkReport.proxy`. */
  readonly annotation: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface NetworkReport {
  /**
   * Writes the description of a network problem to an annotation on this Node. Passing undefined removes the
   * annotation.
   */
  readonly set: (problem: string | undefined) => void;
  readonly close: () => Promise<void>;
}

const writePauseMs = 1_000;

/**
 * Starts a reporter that publishes a node's network problem in an annotation on its Node object. The annotation holds
 * the text that was last passed to the reporter's `set`. At startup, the reporter removes any annotation left by an
 * earlier process.
 */
export function startNetworkReport(options: NetworkReportOptions): NetworkReport {
  const { client, nodeName: name, annotation, clock, logger } = options;
  const group = createTaskGroup();
  let wanted: string | undefined;
  let isPublishing = false;

  const write = async (problem: string | undefined, signal: AbortSignal): Promise<void> => {
    const node = await unlessNotFound(client.resource(nodes).get({ name }, { signal }));
    if (node?.metadata.annotations?.[annotation] === problem) return;
    const body = { metadata: { annotations: { [annotation]: problem ?? null } } };
    await client.resource(nodes).patch({ name }, { type: 'application/merge-patch+json', body }, { signal });
  };
  const publish = async (signal: AbortSignal): Promise<void> => {
    isPublishing = true;
    let hasWarned = false;
    const round = async (): Promise<NextRound> => {
      const problem = wanted;
      const reason = await write(problem, signal).then(() => undefined, errorMessageOf);
      if (reason === undefined && problem === wanted) {
        isPublishing = false;
        return 'stop';
      }
      if (reason !== undefined && problem !== undefined && !hasWarned) {
        logger.warn('failed to note a problem on the Node', { problem, reason });
        hasWarned = true;
      }
      return undefined;
    };
    await repeat(round, { clock, signal, periodMs: writePauseMs });
  };

  group.run('network report', publish);
  return {
    set(problem) {
      if (problem === wanted) return;
      wanted = problem;
      if (!isPublishing) group.run('network report', publish);
    },
    close: () => group.close(),
  };
}
