/**
 * Reads the values that kube-apiserver stores in etcd: built-in kinds in protobuf or JSON, some of them in a beta
 * version that is no longer served. Flotilla itself stores JSON of a served version, which kube-apiserver can also
 * read.
 */
import { isRecord, parseExactJson } from '@flotilla/base';
import { getOwnEntry } from '../object-rules.ts';
import { builtinKinds } from '../kinds/index.ts';
import type { KubeObject } from '../object.ts';
import { decodeProtobuf, magic } from '../protobuf/decode.ts';
import { definitionFromV1beta1 } from './definition-v1beta1.ts';

/**
 * Beta storage versions that can be read as `v1`, because their kinds have the same fields and protobuf field numbers.
 */
const likeV1: ReadonlySet<string> = new Set([
  'admissionregistration.k8s.io/v1beta1',
  'apiregistration.k8s.io/v1beta1',
  'flowcontrol.apiserver.k8s.io/v1beta3',
  'resource.k8s.io/v1beta2',
  'storage.k8s.io/v1beta1',
  'storagemigration.k8s.io/v1beta1',
]);

/** The kinds that can be read as `v1` in the beta versions whose other kinds, such as Ingress, have different fields. */
const kindsLikeV1: Readonly<Record<string, readonly string[]>> = {
  'certificates.k8s.io/v1beta1': ['ClusterTrustBundle', 'PodCertificateRequest'],
  'networking.k8s.io/v1beta1': ['IPAddress', 'ServiceCIDR'],
};

function servedVersion(apiVersion: string, kind: string): string {
  const isLikeV1 = likeV1.has(apiVersion) || getOwnEntry(kindsLikeV1, apiVersion)?.includes(kind) === true;
  return isLikeV1 ? apiVersion.replace(/beta\d$/u, '') : apiVersion;
}

export function isProtobuf(value: Uint8Array): boolean {
  return magic.equals(value.subarray(0, magic.length));
}

/**
 * Converts a value stored by kube-apiserver to the object that Flotilla would have stored. Custom resources are
 * returned unchanged.
 * @throws if the value is malformed, or its version cannot be converted.
 */
export function fromKubeApiserver(value: Buffer): KubeObject {
  const parsed: unknown = isProtobuf(value) ? decodeProtobuf(value, servedVersion) : parseExactJson(value.toString());
  if (!isRecord(parsed)) throw new TypeError('a stored value is not an object');
  const json = parsed['apiVersion'] === 'apiextensions.k8s.io/v1beta1' ? definitionFromV1beta1(parsed) : parsed;
  const name = String(json['kind']);
  const type = { apiVersion: servedVersion(String(json['apiVersion']), name), kind: name };
  const kind = builtinKinds.byType(type);
  if (!kind) return json as unknown as KubeObject;
  const object = kind.resource.defaults(kind.toStored(kind.codec.decode({ ...json, ...type }).object));
  return kind.resource.strategy.dropDisabledFields(object);
}
