/**
 * Test helpers that add members to a running cluster in the way that etcd's documentation describes: add the member
 * through a client, then start it.
 */
import path from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { RpcError, toId } from '@flotilla/wire';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import type { ClusterPlan, MemberPlan, TestClient } from './cluster.ts';

/** Reserves ports and builds the flags for a member that will join the planned cluster. */
export async function planNewcomer(plan: ClusterPlan, name: string): Promise<MemberPlan> {
  const [clientPort = 0, peerPort = 0] = await reservePorts(2);
  const clientUrl = `http://127.0.0.1:${clientPort}`;
  const peerUrl = `http://127.0.0.1:${peerPort}`;
  const dataDir = path.join(plan.directory, name);
  const [first] = plan.members;
  const options = {
    ...first?.options,
    name,
    'data-dir': dataDir,
    'listen-client-urls': [clientUrl],
    'advertise-client-urls': [clientUrl],
    'listen-peer-urls': [peerUrl],
    'initial-advertise-peer-urls': [peerUrl],
    'initial-cluster-state': 'existing',
  };
  return { name, clientPort, peerPort, dataDir, options };
}

export interface Added {
  readonly id: bigint;
  /** The member's plan, including the `--initial-cluster` flag with which it must be started. */
  readonly member: MemberPlan;
}

/** Calls MemberAdd for a planned member, retrying until the cluster is healthy enough to accept it. */
export async function addMember(
  client: TestClient,
  member: MemberPlan,
  { isLearner = false }: { readonly isLearner?: boolean } = {},
): Promise<Added> {
  const peerURLs = [...(member.options['initial-advertise-peer-urls'] ?? [])];
  const answer = await whenHealthy(() => client.cluster.MemberAdd({ peerURLs, isLearner }));
  const initialCluster = answer.members.flatMap(({ name, peerURLs: urls }) =>
    (urls ?? []).map((url) => `${name ? name : member.name}=${url}`),
  );
  const id = BigInt.asUintN(64, toId(answer.member?.ID ?? 0));
  return { id, member: { ...member, options: { ...member.options, 'initial-cluster': initialCluster.join() } } };
}

/**
 * Retries a membership call while it fails with "unhealthy cluster", which happens until the members have been
 * connected for five seconds.
 */
export async function whenHealthy<T>(call: () => Promise<T>): Promise<T> {
  let answer: T | undefined;
  await until(async () => {
    try {
      answer = await call();
      return true;
    } catch (error) {
      if (error instanceof RpcError && error.message === 'etcdserver: unhealthy cluster') return false;
      throw error;
    }
  });
  return answer as T;
}
