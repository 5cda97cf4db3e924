/**
 * Finds the fields that were applied without server-side apply, and hands them to a server-side manager. Without that,
 * their old manager would keep each field that a manifest drops.
 *
 * They come from kubectl's client-side apply, and from `flotilla apply` up to 0.2.0, which patched under the name
 * `flotilla`. Flotilla's components and commands also updated objects under that name, and their fields must stay.
 */
import {
  type FieldSet,
  type KubeObject,
  type Manager,
  type QualifiedName,
  awaitingDataAnnotation,
  emptySet,
  fieldsOutside,
  intersectFieldSets,
  isEmptySet,
  lastAppliedAnnotation,
  nodeSettingsAnnotation,
  parseManagedFields,
  resumeClaimAnnotation,
  selectedNodeAnnotation,
  setOfPaths,
  subtractFieldSet,
  unionOfAll,
  volumePerNodeAnnotation,
  withManagers,
} from '@flotilla/api';

type Path = readonly string[];

const ownPrefix = 'flotilla.dev/' satisfies QualifiedName;
const lastApplied = setOfPaths([['metadata', 'annotations', lastAppliedAnnotation]]);

/** Returns the object's new `managedFields`, or undefined if there is nothing to take over. */
export function takeOverEarlierApplies(live: KubeObject, name: string): KubeObject['metadata']['managedFields'] {
  const managers = parseManagedFields(live) ?? [];
  const own = managers.find((one) => one.name === name && one.operation === 'Apply' && one.subresource === '');
  const applies = managers.map((one) => ({ ...one, set: appliedBy(one, live) })).filter(({ set }) => !isEmptySet(set));
  const heir = own ?? applies.at(-1);
  // The same field may have another path in another version of the API.
  const taken = applies.filter(({ apiVersion }) => apiVersion === heir?.apiVersion);
  if (!heir || taken.length === 0) return undefined;
  const fields = unionOfAll([own ?? [], taken].flat().map(({ set }) => set));
  const others = managers
    .filter((one) => one !== own)
    .map((one) =>
      one.apiVersion === heir.apiVersion ? { ...one, set: subtractFieldSet(one.set, appliedBy(one, live)) } : one,
    );
  const applier = { ...heir, operation: 'Apply' } as const;
  return withManagers(live, [
    ...others.filter((one) => one.name !== annotationKeeper),
    { ...applier, name, set: subtractFieldSet(fields, lastApplied) },
    {
      ...applier,
      name: annotationKeeper,
      set: live.metadata.annotations?.[lastAppliedAnnotation] ? lastApplied : emptySet,
    },
  ]).metadata.managedFields;
}

/** As in kubectl, this manager keeps the annotation of client-side apply, so that a user can go back to that. */
const annotationKeeper = 'kubectl-last-applied';

function appliedBy({ name, operation, subresource, set }: Manager, live: KubeObject): FieldSet {
  if (operation !== 'Update' || subresource !== '') return emptySet;
  if (name === 'flotilla')
    return isOwnSettings(live) ? emptySet : fieldsOutside(set, setOfPaths(componentFields(live)));
  return isEmptySet(intersectFieldSets(set, lastApplied)) ? emptySet : set;
}

/** True for the ConfigMaps in which commands such as `flotilla addons` store the cluster's settings. */
function isOwnSettings({ kind, metadata: { namespace, name } }: KubeObject): boolean {
  return kind === 'ConfigMap' && namespace === 'kube-system' && /^flotilla-|^revoked-node-keys$/.test(name);
}

/** Returns the fields that Flotilla itself may have written under the name `flotilla`. */
function componentFields({ kind, metadata: { annotations = {}, labels = {} } }: KubeObject): readonly Path[] {
  const inLabels = (key: string): Path => ['metadata', 'labels', key];
  const inAnnotations = (key: string): Path => ['metadata', 'annotations', key];
  const ownAnnotations = Object.keys(annotations).filter((key) => key.startsWith(ownPrefix));
  switch (kind) {
    case 'Node': {
      const settings = annotations[nodeSettingsAnnotation];
      const configured = JSON.parse(settings ?? '{}') as { readonly labels?: object };
      const ownLabels = ['node-role.kubernetes.io/control-plane', ...Object.keys(configured.labels ?? {})];
      const inSpec = ['podCIDR', 'podCIDRs', 'unschedulable', ...(settings === undefined ? [] : ['taints'])];
      return [
        ...inSpec.map((field) => ['spec', field]),
        ...ownLabels.map(inLabels),
        ...ownAnnotations.map(inAnnotations),
      ];
    }
    case 'Namespace':
      // A restore writes these labels, and without them the namespace's pods would be unrestricted.
      return Object.keys(labels)
        .filter((key) => key.startsWith('pod-security.kubernetes.io/'))
        .map(inLabels);
    case 'PersistentVolume':
      return [['spec', 'claimRef'], ...ownAnnotations.map(inAnnotations)];
    case 'PersistentVolumeClaim': {
      const keys = [awaitingDataAnnotation, resumeClaimAnnotation, selectedNodeAnnotation, volumePerNodeAnnotation];
      return [['spec', 'volumeName'], ['spec', 'storageClassName'], ...keys.map(inAnnotations)];
    }
    default:
      // `image build` restarts the workloads that run the image.
      return [['spec', 'template', ...inAnnotations('kubectl.kubernetes.io/restartedAt')]];
  }
}
