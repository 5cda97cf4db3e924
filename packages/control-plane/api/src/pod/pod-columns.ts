/** The columns of pods, and those in which other kinds show the containers of their template. */
import type { KubeObject, LabelSelector, Pod, PodTemplateSpec } from '../object.ts';
import { ageColumn, joinOrNone, nameColumn, none, textColumn, wideOnlyColumn } from '../columns.ts';
import type { Column } from '../kind.ts';
import { labelSelectorText, compileLabelSelector } from '../selector/label-selector.ts';
import { podSummary, restartsText } from './pod-summary.ts';

/** How many of the pod's readiness gates are open. */
function gatesText({ spec, status }: Pod): string {
  const gates = spec.readinessGates ?? [];
  if (gates.length === 0) return none;
  const open = new Set(status?.conditions?.flatMap((condition) => (condition.status === 'True' ? condition.type : [])));
  return `${gates.filter(({ conditionType }) => open.has(conditionType)).length}/${gates.length}`;
}

export const podColumns: readonly Column<Pod>[] = [
  nameColumn,
  textColumn({ name: 'Ready', description: 'Containers that are ready, of all.' }, (pod) => {
    const { ready, total } = podSummary(pod);
    return `${ready}/${total}`;
  }),
  textColumn({ name: 'Status', description: 'The phase, or what tells more.' }, (pod) => podSummary(pod).status),
  textColumn(
    { name: 'Restarts', description: 'How often containers were restarted, and when last.' },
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
      { name: 'Nominated Node', description: 'Node on which room is being made for the pod.' },
      ({ status }) => status?.nominatedNodeName || none,
    ),
  ),
  wideOnlyColumn(
    textColumn({ name: 'Readiness Gates', description: 'Readiness gates that are open, of all.' }, gatesText),
  ),
];

export function selectorText(selector: LabelSelector | undefined): string {
  const formatted = labelSelectorText(compileLabelSelector(selector ?? {}));
  return formatted === '' ? none : formatted;
}

type WithTemplate = KubeObject & {
  readonly spec: { readonly template: PodTemplateSpec; readonly selector: LabelSelector };
};

/** Containers, Images and Selector, as workloads show them with `-o wide`. */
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
      textColumn({ name: 'Selector', description: 'Which pods count as its own.' }, ({ spec }) =>
        selectorText(spec.selector),
      ),
    ),
  ];
}
