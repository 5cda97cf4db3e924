/**
 * The action buttons on an object's page, such as Scale and Delete. Each opens a dialog that explains the consequences
 * before it acts.
 */
import type { CronJob, KubeObject, Node, Scale } from '@flotilla/api';
import type { VNode } from 'preact';
import { deletionWarning, drainWarnings, findReplicaManager, overlapWarning } from '../../objects/consequences.ts';
import { isKind, qualifiedKindName } from '../../objects/kinds.ts';
import { type RollingWorkload, isPaused, rollingKinds } from '../../objects/rollout.ts';
import { Action } from '../../parts/action.tsx';
import { withCode } from '../../parts/card.tsx';
import { Notice, Problems } from '../../parts/marks.tsx';
import { pathTo, findServedResource } from '../../server/discovery.ts';
import { getJson } from '../../server/request.ts';
import { useAnswer } from '../../server/use-answers.ts';
import { useObjects } from '../../server/use-objects.ts';
import { type Reader, useRepeated } from '../../server/use-repeated.ts';
import { drainNode, patchSpec, deleteObject, restartWorkload, runNow, scaleWorkload } from '../../server/writes.ts';

const subjectOf = ({ kind, metadata: { name, namespace } }: KubeObject): string =>
  `${kind} ${name}${namespace ? ` in ${namespace}` : ''}`;

export function Actions({ object }: { readonly object: KubeObject }): VNode {
  const resource = findServedResource(qualifiedKindName(object));
  return (
    <>
      {resource?.subresources.includes('scale') && (
        <Action
          verb="Scale"
          needs={{ verb: 'patch', object, subresource: 'scale' }}
          subject={subjectOf(object)}
          run={({ form }) => scaleWorkload(object, Number(form.get('replicas')))}
        >
          <Replicas object={object} />
        </Action>
      )}
      {isKind(object, ...rollingKinds) && <Restart workload={object} />}
      {isKind(object, 'CronJob') && <CronJobActions cronJob={object} />}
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
  const { namespace } = object.metadata;
  const reading = useRepeated(`${pathTo(object)}/scale`, scaleReader);
  const manager = findReplicaManager(object, useObjects('HorizontalPodAutoscaler', { namespace }).value ?? []);
  return (
    <>
      <label class="field">
        Replicas
        {/* The field starts empty, because a number that arrives later would join the digits that were typed. */}
        <input
          name="replicas"
          type="number"
          min="0"
          required
          placeholder={reading.value && `now ${reading.value.spec?.replicas ?? 0}`}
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
  const [subject, needs] = [subjectOf(workload), { verb: 'patch', object: workload }];
  if (isPaused(workload)) {
    return (
      <Action
        key="resume"
        verb="Resume"
        needs={needs}
        subject={subject}
        run={() => patchSpec(workload, { paused: false })}
      >
        <p>The changes that were made during the pause are rolled out.</p>
      </Action>
    );
  }
  return (
    <Action key="restart" verb="Restart" needs={needs} subject={subject} run={() => restartWorkload(workload)}>
      <p>All its pods are replaced, following its update strategy.</p>
    </Action>
  );
}

function CronJobActions({ cronJob }: { readonly cronJob: CronJob }): VNode {
  const subject = subjectOf(cronJob);
  const job = { ...cronJob, kind: 'Job', metadata: { ...cronJob.metadata, name: '' } };
  const isSuspended = cronJob.spec.suspend === true;
  const verb = isSuspended ? 'Resume' : 'Suspend';
  return (
    <>
      <Action
        key="run"
        verb="Run"
        needs={{ verb: 'create', object: job }}
        subject={`${subject} now`}
        run={() => runNow(cronJob)}
      >
        <p>A Job is created from its template, even while it is suspended. Its schedule stays as it is.</p>
        <UnfinishedJobs cronJob={cronJob} />
      </Action>
      <Action
        key={verb}
        verb={verb}
        needs={{ verb: 'patch', object: cronJob }}
        subject={subject}
        run={() => patchSpec(cronJob, { suspend: !isSuspended })}
      >
        <p>
          {isSuspended
            ? 'It starts Jobs on its schedule again. If it has missed a run, it starts one at once, unless its startingDeadlineSeconds have passed.'
            : 'It starts no more Jobs until it is resumed. Jobs that have started keep running.'}
        </p>
      </Action>
    </>
  );
}

function UnfinishedJobs({ cronJob }: { readonly cronJob: CronJob }): VNode {
  const reading = useObjects('Job', { namespace: cronJob.metadata.namespace });
  const warning = overlapWarning(cronJob, reading.value ?? []);
  return (
    <>
      <Problems readings={[reading]} />
      {warning && <Notice tone="waiting">{warning}</Notice>}
    </>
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
        needs={{ verb: 'patch', object: node }}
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
        needs={{ verb: 'patch', object: node }}
        subject={subjectOf(node)}
        isDestructive
        isStoppable
        run={(progress) => drainNode(node, progress)}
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

function DrainLosses({ node }: { readonly node: Node }): VNode {
  const reading = useObjects('Pod', { fields: { 'spec.nodeName': node.metadata.name } });
  return (
    <>
      <Problems readings={[reading]} />
      {drainWarnings(reading.value ?? []).map((warning) => (
        <Notice key={warning} tone="bad">
          {warning}
        </Notice>
      ))}
    </>
  );
}

function ClaimLosses({ claim, warning }: { readonly claim: KubeObject; readonly warning: string }): VNode {
  const { namespace, name } = claim.metadata;
  const reading = useAnswer('claim-deletion', { namespace, name, pace: 'often' });
  return (
    <>
      {(reading.value ?? [warning]).map((text) => (
        <p key={text}>{withCode(text)}</p>
      ))}
      <Problems readings={[reading]} />
    </>
  );
}

function Delete({ object }: { readonly object: KubeObject }): VNode {
  const { name } = object.metadata;
  const { text, isGrave } = deletionWarning(object);
  return (
    <Action
      verb="Delete"
      needs={{ verb: 'delete', object }}
      subject={subjectOf(object)}
      isDestructive
      run={() => deleteObject(object)}
    >
      {isKind(object, 'PersistentVolumeClaim') ? <ClaimLosses claim={object} warning={text} /> : <p>{text}</p>}
      {isGrave && (
        <label class="field">
          Type its name to confirm
          <input required autocomplete="off" pattern={name.replaceAll('.', '\\.')} title={name} />
        </label>
      )}
    </Action>
  );
}
