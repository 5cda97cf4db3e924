/** The admission plugins that reject a resize which the pod's node can never carry out. */
import { type Node, type Pod, deepEqual, forbidden, nodes, parseQuantity, podResources } from '@flotilla/api';
import { type AdmissionAttributes, type AdmissionPlugin, type ClusterReader, admissionRejection } from '../plugin.ts';

/** Returns true if the request resizes a pod that is bound to a node. */
function isResize({ subresource, object, current }: AdmissionAttributes): boolean {
  const isChanged = object.metadata.generation !== current?.metadata.generation;
  return subresource === 'resize' && isChanged && Boolean((object as Pod).spec.nodeName);
}

async function nodeOf(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<Node> {
  const { nodeName = '' } = (attributes.object as Pod).spec;
  const node = await cluster.get(nodes, nodeName);
  if (!node) throw admissionRejection(attributes, `node ${JSON.stringify(nodeName)} not found`);
  return node;
}

/** The units in which the error message gives the amounts: millicores and bytes. */
const nanosPerUnit = { cpu: 1_000_000n, memory: 1_000_000_000n };

function shortages({ spec }: Pod, { status }: Node): readonly string[] {
  const requests = podResources(spec, 'requests');
  return Object.entries(nanosPerUnit).flatMap(([name, unit]) => {
    const wanted = parseQuantity(requests[name] ?? '0').nanos;
    const allocatable = parseQuantity(status?.allocatable?.[name] ?? '0').nanos;
    const shown = (nanos: bigint): bigint => (nanos + unit - 1n) / unit;
    return wanted > allocatable ? [`${name}, requested: ${shown(wanted)}, allocatable: ${shown(allocatable)}`] : [];
  });
}

export const podResizeValidator: AdmissionPlugin = {
  name: 'PodResizeValidator',
  resources: ['pods'],
  validate: (attributes, cluster) => (isResize(attributes) ? checkFit(attributes, cluster) : undefined),
};

async function checkFit(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<void> {
  const node = await nodeOf(attributes, cluster);
  const rejection = (reason: string, detail: string) =>
    forbidden(attributes.resource, attributes.name, detail, [{ reason }]);
  const os = node.metadata.labels?.['kubernetes.io/os'] ?? 'linux';
  if (os !== 'linux') {
    const detail = `pod resize is only supported on linux nodes, node "${node.metadata.name}" is "${os}"`;
    throw rejection('UnsupportedPlatform', detail);
  }
  const lacking = shortages(attributes.object as Pod, node);
  if (lacking.length > 0)
    throw rejection('NodeCapacity', `node didn't have enough allocatable resources: ${lacking.join('; ')}`);
}

export const nodeDeclaredFeatureValidator: AdmissionPlugin = {
  name: 'NodeDeclaredFeatureValidator',
  resources: ['pods'],
  validate: (attributes, cluster) => (isResize(attributes) ? checkFeatures(attributes, cluster) : undefined),
};

async function checkFeatures(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<void> {
  const [{ spec }, { spec: old }] = [attributes.object as Pod, attributes.current as Pod];
  const resizesPod = !deepEqual(spec.resources, old.resources);
  const resizesInit = spec.initContainers?.some(
    ({ restartPolicy, resources }, index) =>
      restartPolicy !== 'Always' && !deepEqual(resources, old.initContainers?.[index]?.resources),
  );
  if (!resizesPod && !resizesInit) return;
  const { metadata, status } = await nodeOf(attributes, cluster);
  const declared = status?.declaredFeatures;
  const missing = [
    ...(resizesPod ? ['InPlacePodLevelResourcesVerticalScaling'] : []),
    // Flotilla's earlier kubelets declare no features, but they do resize init containers.
    ...(resizesInit && declared ? ['InPlacePodVerticalScalingInitContainers'] : []),
  ].filter((feature) => !declared?.includes(feature));
  if (missing.length === 0) return;
  throw admissionRejection(
    attributes,
    `pod update requires features ${missing.join(', ')} which are not available on node "${metadata.name}"`,
  );
}
