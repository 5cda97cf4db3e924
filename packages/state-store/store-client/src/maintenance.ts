/** Implements the subset of the Maintenance and Cluster services that clients of a running cluster need. */
import { fromUnsignedId, toId, toSafeInteger } from '@flotilla/wire';
import type { Caller, UnaryCall } from './caller.ts';
import type { Endpoints } from './endpoints.ts';
import { toOperatingError } from './errors.ts';
import { toResponseHeader } from './header.ts';
import type { CallLimits } from './kv-shapes.ts';
import type { Cluster, Maintenance } from './maintenance-shapes.ts';

export function createMaintenance(caller: Caller, endpoints: Endpoints): Maintenance {
  return {
    async status(endpoint, limits) {
      const status = await caller.callOn(endpoint ?? endpoints.current().name, {
        repeatable: true,
        needsLeader: false,
        limits,
        attempt: ({ maintenance }, options) => maintenance.Status({}, options),
      });
      return {
        header: toResponseHeader(status.header),
        version: status.version ?? '',
        dbSizeBytes: toSafeInteger(status.dbSize),
        dbSizeInUseBytes: toSafeInteger(status.dbSizeInUse),
        leader: toId(status.leader),
        raftIndex: toSafeInteger(status.raftIndex),
        raftTerm: toSafeInteger(status.raftTerm),
        raftAppliedIndex: toSafeInteger(status.raftAppliedIndex),
        errors: status.errors ?? [],
        isLearner: status.isLearner ?? false,
      };
    },
    async *snapshot(endpoint, { signal } = {}) {
      try {
        for await (const { blob } of endpoints.named(endpoint).maintenance.Snapshot({}, signal && { signal })) {
          if (blob) yield blob;
        }
      } catch (error) {
        throw toOperatingError(error);
      }
    },
  };
}

export function createCluster(caller: Caller): Cluster {
  const change = <Res>(limits: CallLimits | undefined, attempt: UnaryCall<Res>['attempt']): Promise<Res> =>
    caller.call({ repeatable: false, needsLeader: true, limits, attempt });
  const idField = (id: bigint) => ({ ID: fromUnsignedId(BigInt.asUintN(64, id)) });
  return {
    async memberAdd({ peerUrls, isLearner }, limits) {
      const request = { peerURLs: [...peerUrls], isLearner };
      const { member } = await change(limits, ({ cluster }, options) => cluster.MemberAdd(request, options));
      return toId(member?.ID);
    },
    async memberRemove(id, limits) {
      await change(limits, ({ cluster }, options) => cluster.MemberRemove(idField(id), options));
    },
    async memberUpdate({ id, peerUrls }, limits) {
      const request = { ...idField(id), peerURLs: [...peerUrls] };
      await change(limits, ({ cluster }, options) => cluster.MemberUpdate(request, options));
    },
    async memberPromote(id, limits) {
      await change(limits, ({ cluster }, options) => cluster.MemberPromote(idField(id), options));
    },
    async memberList(options) {
      const response = await caller.call({
        repeatable: true,
        needsLeader: false,
        limits: options,
        attempt: ({ cluster }, callOptions) =>
          cluster.MemberList({ linearizable: options?.linearizable ?? null }, callOptions),
      });
      return (response.members ?? []).map((member) => ({
        id: toId(member.ID),
        name: member.name ?? '',
        peerUrls: member.peerURLs ?? [],
        clientUrls: member.clientURLs ?? [],
        isLearner: member.isLearner ?? false,
      }));
    },
  };
}
