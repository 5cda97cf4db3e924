/**
 * The RuntimeClass admission plugin copies the overhead, node selector and tolerations of a pod's RuntimeClass into the
 * pod.
 */
import { type Pod, type RuntimeClass, type Toleration, deepEqual, runtimeClasses } from '@flotilla/api';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  isCreation,
  admissionRejection,
} from '../plugin.ts';

export const runtimeClass: AdmissionPlugin = {
  name: 'RuntimeClass',
  resources: ['pods'],
  async mutate(attributes, cluster) {
    const pod = attributes.object as Pod;
    const found = isCreation(attributes) ? await classOf(pod, attributes, cluster) : undefined;
    if (!found) return pod;
    const { overhead, scheduling } = found;
    const { podFixed } = overhead ?? {};
    if (overhead && pod.spec.overhead && !deepEqual(pod.spec.overhead, podFixed)) {
      throw admissionRejection(
        attributes,
        "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
      );
    }
    return {
      ...pod,
      spec: {
        ...pod.spec,
        ...(podFixed && { overhead: podFixed }),
        ...(scheduling && schedulingOf(pod, scheduling, attributes)),
      },
    } as Pod;
  },
  async validate(attributes, cluster) {
    if (!isCreation(attributes)) return;
    const pod = attributes.object as Pod;
    const found = await classOf(pod, attributes, cluster);
    const { overhead } = pod.spec;
    if (found?.overhead) {
      if (deepEqual(found.overhead.podFixed, overhead)) return;
      throw admissionRejection(
        attributes,
        "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
      );
    }
    if (overhead) {
      throw admissionRejection(
        attributes,
        'pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead',
      );
    }
  },
};

async function classOf(
  { spec }: Pod,
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<RuntimeClass | undefined> {
  const { runtimeClassName: name } = spec;
  if (name === undefined) return undefined;
  const found = await cluster.get(runtimeClasses, name);
  if (!found) throw admissionRejection(attributes, `pod rejected: RuntimeClass ${JSON.stringify(name)} not found`);
  return found;
}

function schedulingOf(
  { spec }: Pod,
  { nodeSelector = {}, tolerations: added = [] }: NonNullable<RuntimeClass['scheduling']>,
  attributes: AdmissionAttributes,
): Pick<Pod['spec'], 'nodeSelector' | 'tolerations'> {
  const own = spec.nodeSelector ?? {};
  for (const [key, value] of Object.entries(nodeSelector)) {
    const wanted = own[key];
    if (wanted === undefined || wanted === value) continue;
    throw admissionRejection(
      attributes,
      `conflict: runtimeClass.scheduling.nodeSelector[${key}] = ${value}; pod.spec.nodeSelector[${key}] = ${wanted}`,
    );
  }
  const selector = { ...own, ...nodeSelector };
  const tolerations = [...(spec.tolerations ?? [])];
  for (const toleration of added)
    if (!tolerations.some((known) => covers(known, toleration))) tolerations.push(toleration);
  return {
    ...(Object.keys(selector).length > 0 && { nodeSelector: selector }),
    ...(tolerations.length > 0 && { tolerations }),
  };
}

function covers(known: Toleration, toleration: Toleration): boolean {
  return deepEqual(known, toleration);
}
