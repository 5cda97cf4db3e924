/** Copies the node's zone and region into the pod's labels when the pod is bound. */
import { type Pod, nodes } from '@flotilla/api';
import { type AdmissionPlugin, isCreation } from '../plugin.ts';

const copied = ['topology.kubernetes.io/region', 'topology.kubernetes.io/zone'];

export const podTopologyLabels: AdmissionPlugin = {
  name: 'PodTopologyLabels',
  resources: ['pods'],
  seesBoundPods: true,
  async mutate(attributes, cluster) {
    const pod = attributes.object as Pod;
    const { nodeName = '' } = pod.spec;
    if ((!isCreation(attributes) && attributes.subresource !== 'binding') || nodeName === '') return pod;
    const ofNode = (await cluster.get(nodes, nodeName))?.metadata.labels ?? {};
    const labels = Object.fromEntries(copied.flatMap((key) => (ofNode[key] === undefined ? [] : [[key, ofNode[key]]])));
    if (Object.keys(labels).length === 0) return pod;
    return { ...pod, metadata: { ...pod.metadata, labels: { ...labels, ...pod.metadata.labels } } } as Pod;
  },
};
