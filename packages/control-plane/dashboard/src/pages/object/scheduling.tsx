/** The cards that explain why a pod has no node, and that show a PodGroup with its pods. */
import type { Pod, PodGroup } from '@flotilla/api';
import type { VNode } from 'preact';
import { Card, Facts } from '../../parts/card.tsx';
import { Link, Problems } from '../../parts/marks.tsx';
import { useAnswer } from '../../server/use-answers.ts';
import { useObjects } from '../../server/use-objects.ts';
import { podGroupKind } from '../../objects/pod-spec.ts';
import { PodList } from '../pods.tsx';

/** Shows the output of `flotilla why`. */
export function Why({ pod: { metadata } }: { readonly pod: Pod }): VNode | null {
  const { namespace, name, resourceVersion: version } = metadata;
  const reading = useAnswer('why', { namespace, name, version, pace: 'rare' });
  if (reading.isForbidden) return null;
  return (
    <Card title="Scheduling">
      <Problems readings={[reading]} />
      {reading.value !== undefined && <pre class="value output">{reading.value}</pre>}
    </Card>
  );
}

export function Gang({ namespace, name }: { readonly namespace: string | undefined; readonly name: string }): VNode {
  const groups = useObjects(podGroupKind, { namespace, fields: { 'metadata.name': name } });
  const pods = useObjects('Pod', { namespace });
  const group = groups.value?.[0] as PodGroup | undefined;
  const members = (pods.value ?? []).filter(({ spec }) => spec.schedulingGroup?.podGroupName === name);
  const facts = {
    PodGroup: (
      <>
        <Link to={{ kind: podGroupKind, namespace, name }} /> {groups.value && !group && 'does not exist'}
      </>
    ),
    minCount: group?.spec.schedulingPolicy.gang?.minCount,
    Pods: members.length,
  };
  return (
    <>
      <Card title="Group">
        <Problems readings={[groups]} />
        <Facts of={facts} />
      </Card>
      <PodList pods={members} readings={[pods]} namespace={namespace} />
    </>
  );
}
