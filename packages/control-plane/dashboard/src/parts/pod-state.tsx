/** A State column that says why a pod has not started. For a volume or a sandbox, only an Event has the cause. */
import type { KubeObject } from '@flotilla/api';
import { assessHealth } from '../objects/health.ts';
import { isKind } from '../objects/kinds.ts';
import { useObjects } from '../server/use-objects.ts';
import { type Column, stateColumn } from './list.tsx';
import { State } from './marks.tsx';

export function useStateColumn(namespace: string | undefined): Column<KubeObject> {
  const fields = { 'involvedObject.kind': 'Pod', type: 'Warning' };
  const warnings = (useObjects('Event', { namespace, fields }).value ?? [])
    .filter(({ reason }) => reason !== 'FailedScheduling')
    .sort((one, other) => Number(one.metadata.resourceVersion) - Number(other.metadata.resourceVersion));
  const latest = new Map(warnings.map(({ involvedObject, message }) => [involvedObject?.uid, message]));
  return {
    ...stateColumn,
    cell(object) {
      const health = assessHealth(object);
      const isStarting = isKind(object, 'Pod') && health.word === 'Pending';
      return <State {...health} why={(isStarting ? latest.get(object.metadata.uid) : undefined) ?? health.why} />;
    },
  };
}
