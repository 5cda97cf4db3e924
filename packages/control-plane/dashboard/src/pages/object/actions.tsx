/** The buttons of an object's page. Each says what will follow before it acts. */
import type { KubeObject, Node, Pod, Scale } from '@flotilla/api';
import type { VNode } from 'preact';
import { controllerOf, occupiesNode } from '../../objects/holdings.ts';
import { isKind, keyOf, kindOf } from '../../objects/kinds.ts';
import { type RollingWorkload, isPaused, rollingKinds } from '../../objects/rollout.ts';
import { Action } from '../../parts/action.tsx';
import { Notice, Problems } from '../../parts/marks.tsx';
import { pathTo, resourceOf } from '../../server/discovery.ts';
import { getJson } from '../../server/request.ts';
import { useObjects } from '../../server/use-objects.ts';
import { type Reader, useRepeated } from '../../server/use-repeated.ts';
import { drain, isEvictedByDrain, patchSpec, remove, restart, scale } from '../../server/writes.ts';

const subjectOf = ({ kind, metadata: { name, namespace } }: KubeObject): string =>
  `${kind} ${name}${namespace ? ` in ${namespace}` : ''}`;

export function Actions({ object }: { readonly object: KubeObject }): VNode {
  const resource = resourceOf(kindOf(object));
  return (
    <>
      {resource?.subresources.includes('scale') && (
        <Action
          verb="Scale"
          subject={subjectOf(object)}
          run={({ form }) => scale(object, Number(form.get('replicas')))}
        >
          <Replicas object={object} />
        </Action>
      )}
      {isKind(object, ...rollingKinds) && <Restart workload={object} />}
      {isKind(object, 'Node') && <NodeActions node={object} />}
      {resource?.verbs.includes('delete') && <Delete object={object} />}
    </>
  );
}

const scaleReader: Reader<Scale> = {
  pauseMs: 5_000,
  read: async (path, { show, signal }) => show(await getJson(path, signal)),
};

function Replicas({ object }: { readonly object: KubeObject }): VNode {
  const { namespace, name, ownerReferences } = object.metadata;
  const reading = useRepeated(`${pathTo(object)}/scale`, scaleReader);
  const autoscaler = useObjects('HorizontalPodAutoscaler', { namespace }).value?.find(
    ({ spec }) => spec.scaleTargetRef?.kind === object.kind && spec.scaleTargetRef.name === name,
  );
  const manager = autoscaler
    ? { kind: autoscaler.kind, name: autoscaler.metadata.name }
    : ownerReferences?.find(({ controller }) => controller);
  return (
    <>
      <label class="field">
        Replicas
        <input
          name="replicas"
          type="number"
          min="0"
          required
          defaultValue={reading.value && String(reading.value.spec?.replicas ?? 0)}
        />
      </label>
      <Problems readings={[reading]} />
      {manager && (
        <Notice tone="waiting">
          {manager.kind} {manager.name} manages this number, and may change it back.
        </Notice>
      )}
    </>
  );
}

function Restart({ workload }: { readonly workload: RollingWorkload }): VNode {
  const subject = subjectOf(workload);
  if (isPaused(workload)) {
    return (
      <Action key="resume" verb="Resume" subject={subject} run={() => patchSpec(workload, { paused: false })}>
        <p>The changes that were made during the pause are rolled out.</p>
      </Action>
    );
  }
  return (
    <Action key="restart" verb="Restart" subject={subject} run={() => restart(workload)}>
      <p>All its pods are replaced, following its update strategy.</p>
    </Action>
  );
}

function NodeActions({ node }: { readonly node: Node }): VNode {
  const isCordoned = node.spec?.unschedulable === true;
  const verb = isCordoned ? 'Uncordon' : 'Cordon';
  return (
    <>
      <Action
        key={verb}
        verb={verb}
        subject={subjectOf(node)}
        run={() => patchSpec(node, { unschedulable: !isCordoned })}
      >
        <p>
          {isCordoned
            ? 'New pods can be scheduled on it again.'
            : 'No new pods are scheduled on it. Its pods keep running.'}
        </p>
      </Action>
      <Action
        key="drain"
        verb="Drain"
        subject={subjectOf(node)}
        isDestructive
        run={(progress) => drain(node, progress)}
      >
        <p>
          The node is cordoned, and its pods are evicted as their disruption budgets allow. Static pods and those of
          DaemonSets stay. Closing this dialog stops the evictions, and leaves the node cordoned.
        </p>
        <DrainLosses node={node} />
      </Action>
    </>
  );
}

/** The pods for which `kubectl drain` demands `--force` or `--delete-emptydir-data`. */
function DrainLosses({ node }: { readonly node: Node }): VNode {
  const reading = useObjects('Pod', { fields: { 'spec.nodeName': node.metadata.name } });
  const warning = (text: string, applies: (pod: Pod) => unknown): VNode | undefined => {
    const names = reading.value?.filter((pod) => occupiesNode(pod) && isEvictedByDrain(pod) && applies(pod)).map(keyOf);
    return names?.length ? (
      <Notice tone="bad">
        {text}: {names.join(', ')}
      </Notice>
    ) : undefined;
  };
  return (
    <>
      <Problems readings={[reading]} />
      {warning('No controller will replace', (pod) => !controllerOf(pod))}
      {warning('Data in emptyDir volumes is lost', ({ spec }) => spec.volumes?.some(({ emptyDir }) => emptyDir))}
    </>
  );
}

/** To delete an object of these kinds, the user types its name. */
const graveLosses = new Map([
  ['Namespace', 'Everything in it is deleted too.'],
  ['CustomResourceDefinition', 'All objects of this kind are deleted too.'],
  ['PersistentVolumeClaim', 'Its data is deleted too, unless the reclaim policy of its volume is Retain.'],
  ['PersistentVolume', 'Its data is deleted too, unless its reclaim policy is Retain.'],
  ['Node', 'Its pods are deleted too, regardless of disruption budgets.'],
]);

function Delete({ object }: { readonly object: KubeObject }): VNode {
  const { name } = object.metadata;
  const loss = graveLosses.get(kindOf(object));
  const usual = controllerOf(object)
    ? 'Its controller may create a replacement.'
    : 'The objects that it owns are deleted too.';
  return (
    <Action verb="Delete" subject={subjectOf(object)} isDestructive run={() => remove(object)}>
      <p>{loss ?? usual} This cannot be undone.</p>
      {loss && (
        <label class="field">
          Type its name to confirm
          <input required autocomplete="off" pattern={name.replaceAll('.', '\\.')} title={name} />
        </label>
      )}
    </Action>
  );
}
