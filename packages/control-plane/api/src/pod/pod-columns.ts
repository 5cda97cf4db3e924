/**
 * The `kubectl get` table columns of pods, and the columns in which workload kinds show the containers of their pod
 * template.
 */
import type { KubeObject, LabelSelector, Pod, PodTemplateSpec } from '../object.ts';
import { ageColumn, joinOrNone, nameColumn, none, textColumn, wideOnlyColumn } from '../columns.ts';
import type { Column } from '../kind.ts';
import { labelSelectorText, compileLabelSelector } from '../selector/label-selector.ts';
import { podSummary, restartsText } from './pod-summary.ts';

/** Formats the number of satisfied readiness gates and the total number, for example `1/2`. */
function gatesText({ spec, status }: Pod): string {
  const gates = spec.readinessGates ?? [];
  if (gates.length === 0) return none;
  const open = new Set(status?.conditions?.flatMap((condition) => (condition.status === 'True' ? condition.type : [])));
  return `${gates.filter(({ conditionType }) => open.has(conditionType)).length}/${gates.length}`;
}

export const podColumns: readonly Column<Pod>[] = [
  nameColumn,
  textColumn({ name: 'Ready', description: 'The number of ready containers, out of the total.' }, (pod) => {
    const { ready, total } = podSummary(pod);
    return `${ready}/${total}`;
  }),
  textColumn(
    { name: 'Status', description: 'The phase of the pod, or a more specific reason.' },
    (pod) => podSummary(pod).status,
  ),
  textColumn(
    { name: 'Restarts', description: 'The number of container restarts, and the time since the last one.' },
    (pod, { nowMs }) => restartsText(podSummary(pod), nowMs),
  ),
  ageColumn,
  wideOnlyColumn(
    textColumn(
      { name: 'IP', description: 'Address of the pod.' },
      ({ status }) => status?.podIPs?.[0]?.ip ?? (status?.podIP || none),
    ),
  ),
  wideOnlyColumn(
    textColumn({ name: 'Node', description: 'Node on which the pod runs.' }, ({ spec }) => spec.nodeName || none),
  ),
  wideOnlyColumn(
    textColumn(
      { name: 'Nominated Node', description: 'Node on which other pods are being preempted for this pod.' },
      ({ status }) => status?.nominatedNodeName || none,
    ),
  ),
  wideOnlyColumn(
    textColumn(
      { name: 'Readiness Gates', description: 'The number of satisfied readiness gates, out of the total.' },
      gatesText,
    ),
  ),
];

export function selectorText(selector: LabelSelector | undefined): string {
  const formatted = labelSelectorText(compileLabelSelector(selector ?? {}));
  return formatted === '' ? none : formatted;
}

type WithTemplate = KubeObject & {
  readonly spec: { readonly template: PodTemplateSpec; readonly selector: LabelSelector };
};

/** Returns the Containers, Images and Selector columns that workload kinds show with `-o wide`. */
export function templateColumns<T extends WithTemplate>(): readonly Column<T>[] {
  return [
    wideOnlyColumn(
      textColumn({ name: 'Containers', description: 'Names of the containers of the template.' }, ({ spec }) =>
        joinOrNone(spec.template.spec.containers.map(({ name }) => name)),
      ),
    ),
    wideOnlyColumn(
      textColumn({ name: 'Images', description: 'Images of the containers of the template.' }, ({ spec }) =>
        joinOrNone(spec.template.spec.containers.map(({ image = '' }) => image)),
      ),
    ),
    wideOnlyColumn(
      textColumn(
        { name: 'Selector', description: 'The label selector for the pods that the workload manages.' },
        ({ spec }) => selectorText(spec.selector),
      ),
    ),
  ];
}
