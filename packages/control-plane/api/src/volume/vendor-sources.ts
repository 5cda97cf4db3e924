/**
 * Validation of the vendor-specific volume sources that predate CSI. Flotilla's kubelet mounts none of them. The
 * Kubernetes kubelet mounts some and delegates others to CSI drivers.
 */
import { type FieldError, collectErrors, invalidField, requiredField, notSupported } from '../field-error.ts';
import type { SecretReference, VolumeSource } from '../object.ts';
import {
  requireFormat,
  givenFormatted,
  knownValue,
  notEmpty,
  optionalFormatted,
  checkRange,
} from '../validation/checks.ts';
import { dnsLabelProblems } from '../validation/names.ts';
import { requireSourceFields } from './sources.ts';

type Source<Name extends keyof VolumeSource> = NonNullable<VolumeSource[Name]>;

const luns = { min: 0, max: 255 };
const partitions = { min: 1, max: 255 };

/**
 * Validates the `secretRef` of a volume source. With `hasNamespace`, the namespace is required too: a PersistentVolume
 * must name one, whereas a pod always uses its own.
 */
function secretErrors(secret: SecretReference | undefined, at: string, hasNamespace: boolean): readonly FieldError[] {
  if (!secret) return [];
  return [
    ...notEmpty(`${at}.secretRef.name`, secret.name),
    ...(hasNamespace ? notEmpty(`${at}.secretRef.namespace`, secret.namespace) : []),
  ];
}

const iscsiName = /^(?:iqn\.\d{4}-\d{2}\.[-.a-zA-Z\d]+:[^,;*&$|\s]+|eui.[a-zA-Z\d]{16}|naa.[a-zA-Z\d]{32})$/u;

function iscsiNameProblems(name: string): readonly string[] {
  if (!/^(?:iqn|eui|naa)/u.test(name)) return ['must be valid format starting with iqn, eui, or naa'];
  return iscsiName.test(name) ? [] : ['must be valid format'];
}

function iscsiErrors(source: Source<'iscsi'>, at: string): readonly FieldError[] {
  const { targetPortal, iqn, lun, secretRef, initiatorName: initiator } = source;
  const needsSecret = source.chapAuthDiscovery === true || source.chapAuthSession === true;
  return [
    ...notEmpty(`${at}.targetPortal`, targetPortal),
    ...requireFormat(`${at}.iqn`, iqn, iscsiNameProblems),
    ...checkRange(`${at}.lun`, lun, luns),
    ...(needsSecret && !secretRef ? [requiredField(`${at}.secretRef`)] : []),
    ...givenFormatted(`${at}.initiatorname`, initiator, iscsiNameProblems),
  ];
}

/**
 * Limits the combined length of an iSCSI volume's name and target portal if `initiatorName` is set, because the iSCSI
 * interface is then named after both.
 */
export function iscsiInterfaceErrors(
  name: string,
  iscsi: Source<'iscsi'> | undefined,
  at: string,
): readonly FieldError[] {
  if (iscsi?.initiatorName === undefined || `${name}:${iscsi.targetPortal}`.length <= 64) return [];
  const detail =
    'Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.';
  return [invalidField(`${at}.name`, name, detail)];
}

function fibreChannelErrors({ targetWWNs, wwids, lun }: Source<'fc'>, at: string): readonly FieldError[] {
  const field = `${at}.targetWWNs`;
  if (!targetWWNs) return wwids ? [] : [requiredField(field, 'must specify either targetWWNs or wwids, but not both')];
  return [
    ...(wwids ? [invalidField(field, targetWWNs, 'targetWWNs and wwids can not be specified simultaneously')] : []),
    ...(lun === undefined ? [requiredField(`${at}.lun`, 'lun is required if targetWWNs is specified')] : []),
    ...checkRange(`${at}.lun`, lun, luns),
  ];
}

function flockerErrors({ datasetName: name, datasetUUID: uuid }: Source<'flocker'>, at: string): readonly FieldError[] {
  if (!name && !uuid) return [requiredField(at, 'one of datasetName and datasetUUID is required')];
  return [
    ...(name && uuid
      ? [invalidField(at, 'resource', 'datasetName and datasetUUID can not be specified simultaneously')]
      : []),
    ...(name?.includes('/') ? [invalidField(`${at}.datasetName`, name, "must not contain '/'")] : []),
  ];
}

function quobyteErrors({ registry, tenant = '', volume }: Source<'quobyte'>, at: string): readonly FieldError[] {
  const pairs = 'must be a host:port pair or multiple pairs separated by commas';
  const arePairs = registry.split(',').every((pair) => /^(?:\[[^[\]]*\]|[^:[\]]*):[^:[\]]*$/u.test(pair));
  return [
    ...notEmpty(`${at}.registry`, registry, pairs),
    ...(registry === '' || arePairs ? [] : [invalidField(`${at}.registry`, registry, pairs)]),
    ...(tenant.length > 64
      ? [requiredField(`${at}.tenant`, 'must be a UUID and may not exceed a length of 64 characters')]
      : []),
    ...notEmpty(`${at}.volume`, volume),
  ];
}

function flexErrors({ driver, options = {} }: Source<'flexVolume'>, at: string): readonly FieldError[] {
  return [
    ...notEmpty(`${at}.driver`, driver),
    ...collectErrors(Object.keys(options), (key) =>
      /(?:^|\.)(?:kubernetes|k8s)\.io$/iu.test(key.split('/')[0] ?? '')
        ? [invalidField(`${at}.options[${key}]`, key, 'kubernetes.io and k8s.io namespaces are reserved')]
        : [],
    ),
  ];
}

const managedDiskUri =
  '/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}';
const blobDiskUri = 'https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd';

function azureDiskErrors(source: Source<'azureDisk'>, at: string): readonly FieldError[] {
  const { diskName, diskURI: uri, cachingMode, kind } = source;
  const [start, form] = kind === 'Managed' ? ['/subscriptions/', managedDiskUri] : ['https://', blobDiskUri];
  return [
    ...notEmpty(`${at}.diskName`, diskName),
    ...notEmpty(`${at}.diskURI`, uri),
    ...knownValue(`${at}.cachingMode`, cachingMode, ['None', 'ReadOnly', 'ReadWrite']),
    ...knownValue(`${at}.kind`, kind, ['Dedicated', 'Managed', 'Shared']),
    ...(uri.startsWith(start) ? [] : [notSupported(`${at}.diskURI`, uri, [form])]),
  ];
}

/**
 * Returns the check for each vendor-specific volume source. `isPersistent` selects the rules for PersistentVolumes,
 * which differ where a source refers to a namespaced object.
 */
export function vendorChecks({ isPersistent }: { readonly isPersistent: boolean }) {
  return {
    gcePersistentDisk: ({ pdName, partition }: Source<'gcePersistentDisk'>, at: string) => [
      ...notEmpty(`${at}.pdName`, pdName),
      ...checkRange(`${at}.partition`, partition, partitions),
    ],
    awsElasticBlockStore: ({ volumeID, partition }: Source<'awsElasticBlockStore'>, at: string) => [
      ...notEmpty(`${at}.volumeID`, volumeID),
      ...checkRange(`${at}.partition`, partition, partitions),
    ],
    iscsi: (source: Source<'iscsi'>, at: string) => [
      ...iscsiErrors(source, at),
      ...(isPersistent ? secretErrors(source.secretRef, at, false) : []),
    ],
    glusterfs: (source: Source<'glusterfs'> & { readonly endpointsNamespace?: string | undefined }, at: string) => [
      ...notEmpty(`${at}.endpoints`, source.endpoints),
      ...notEmpty(`${at}.path`, source.path),
      ...givenFormatted(`${at}.endpointsNamespace`, source.endpointsNamespace, dnsLabelProblems),
    ],
    flocker: flockerErrors,
    rbd: requireSourceFields<Source<'rbd'>>('monitors', 'image'),
    cinder: ({ volumeID, secretRef }: Source<'cinder'>, at: string) => [
      ...notEmpty(`${at}.volumeID`, volumeID),
      ...secretErrors(secretRef, at, isPersistent),
    ],
    cephfs: requireSourceFields<Source<'cephfs'>>('monitors'),
    quobyte: quobyteErrors,
    fc: fibreChannelErrors,
    flexVolume: flexErrors,
    azureFile: (source: Source<'azureFile'> & { readonly secretNamespace?: string | undefined }, at: string) => [
      ...notEmpty(`${at}.secretName`, source.secretName),
      ...notEmpty(`${at}.shareName`, source.shareName),
      ...(source.secretNamespace === '' ? [requiredField(`${at}.secretNamespace`)] : []),
    ],
    vsphereVolume: requireSourceFields<Source<'vsphereVolume'>>('volumePath'),
    photonPersistentDisk: requireSourceFields<Source<'photonPersistentDisk'>>('pdID'),
    portworxVolume: requireSourceFields<Source<'portworxVolume'>>('volumeID'),
    azureDisk: azureDiskErrors,
    storageos: ({ volumeName, volumeNamespace, secretRef }: Source<'storageos'>, at: string) => [
      ...requireFormat(`${at}.volumeName`, volumeName, dnsLabelProblems),
      ...optionalFormatted(`${at}.volumeNamespace`, volumeNamespace, dnsLabelProblems),
      ...secretErrors(secretRef, at, isPersistent),
    ],
    scaleIO: requireSourceFields<Source<'scaleIO'>>('gateway', 'system', 'volumeName'),
  };
}
