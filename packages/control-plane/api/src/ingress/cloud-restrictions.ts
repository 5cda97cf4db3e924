/**
 * Finds the annotations with which a LoadBalancer Service asks a cloud to keep clients out. Flotilla's load balancer
 * implements none of them, so it serves such a Service only at loopback addresses. The controller and the proxy share
 * this judgment.
 */
import { sourceRangesOf } from '../kinds/core/service-validation.ts';
import type { Service } from '../object.ts';
import { waiverAnnotation, waiversOf } from './annotations.ts';

/** Matches an annotation as `key=value`. */
const cloudRestriction =
  /(?:load-?balancer-internal|internal-load-balancer|disable-public-network)=(?!false$)|load-balancer-(?:type|scheme)=internal$|(?:address-type=intranet|ip-type=private)$|internal-subnetid=|(?:security-groups|firewall-(?:acl|id)|(?:allow|deny)-rules|allowed-ip-ranges)=/iu;

/** Returns why the Service must not be reachable from other machines, with the remedy, or undefined if it may be. */
export function explainCloudRestriction(service: Service): string | undefined {
  const { metadata, spec } = service;
  if (spec.type !== 'LoadBalancer' || spec.loadBalancerClass !== undefined) return undefined;
  const waived = waiversOf(service);
  const [key] =
    Object.entries(metadata.annotations ?? {}).find(
      ([name, value]) => !waived.has(name) && cloudRestriction.test(`${name}=${value}`),
    ) ?? [];
  if (key === undefined) return undefined;
  const ranges = sourceRangesOf(service);
  if (ranges.length > 0 && !ranges.some((range) => range.endsWith('/0'))) return undefined;
  return `${key} asks a cloud's load balancer to keep clients out, which this one can't do: name the allowed clients in spec.loadBalancerSourceRanges; or, to let everybody in, list the annotation's full name in the annotation ${waiverAnnotation}`;
}
