/**
 * Defaults and validates the IP families of a Service from its `ipFamilyPolicy`, `ipFamilies` and `clusterIPs`, with
 * Kubernetes' error messages. A Service changes between single-stack and dual-stack only when its policy requests that,
 * never because the cluster's families changed.
 */
import {
  type FieldError,
  type Service,
  type ServiceSpec,
  deepEqual,
  invalidField,
  invalidObject,
  services,
  validateClusterIps,
} from '@flotilla/api';
import { type IpFamily, ipFamilyOf } from '@flotilla/base';

const singleStack = 'SingleStack';
const requireDualStack = 'RequireDualStack';
const headless = 'None';

export interface FamiliesInput {
  readonly old: Service | undefined;
  /** The families that this cluster offers, the default one first. */
  readonly configured: readonly IpFamily[];
}

/**
 * Returns the Service with `ipFamilies` and `ipFamilyPolicy` filled in.
 * @param service a Service of any type except ExternalName.
 */
export function withFamilies(service: Service, { old, configured }: FamiliesInput): Service {
  const { spec } = service;
  if (old && isUnchanged(spec, old.spec)) return service;
  // The user writes the endpoints of a headless service without a selector, so any family is allowed.
  const isFree = spec.clusterIP === headless && Object.keys(spec.selector ?? {}).length === 0;
  const ipFamilyPolicy = spec.ipFamilyPolicy ?? old?.spec.ipFamilyPolicy ?? (isFree ? requireDualStack : singleStack);
  const isSingle = ipFamilyPolicy === singleStack;
  const { clusterIPs = [], ipFamilies = [] } = isSingle && old ? withoutSecond(spec, old.spec) : spec;
  const given = familiesOf(clusterIPs, ipFamilies);
  const errors = [
    ...countErrors({ ipFamilyPolicy, clusterIPs, ipFamilies }, old?.spec),
    ...(isFree ? [] : configurationErrors({ ipFamilyPolicy, clusterIPs, ipFamilies }, configured)),
  ];
  if (errors.length > 0) throw invalidObject(services, service.metadata.name, errors);
  const first = given[0] ?? configured[0] ?? 'IPv4';
  const second = first === 'IPv4' ? 'IPv6' : 'IPv4';
  const hasSecond = given.length === 2 || (!isSingle && (isFree || configured.includes(second)));
  const families = hasSecond ? [first, second] : [first];
  return { ...service, spec: { ...spec, clusterIPs, ipFamilies: families, ipFamilyPolicy } };
}

/**
 * Validates only the cluster IPs and IP families of a Service.
 * @throws ApiError Invalid if they are malformed or inconsistent.
 */
export function checkFamilies(service: Service, input: FamiliesInput): void {
  if (service.spec.type === 'ExternalName') return;
  const malformed = validateClusterIps(service.spec);
  if (malformed.length > 0) throw invalidObject(services, service.metadata.name, malformed);
  if (input.configured.length > 0) withFamilies(service, input);
}

/**
 * Returns true if an update of a PreferDualStack Service leaves its addresses and families unchanged. Such a Service
 * keeps its families even if the cluster's families have changed.
 */
function isUnchanged(spec: ServiceSpec, old: ServiceSpec): boolean {
  return (
    spec.ipFamilyPolicy === 'PreferDualStack' &&
    old.ipFamilyPolicy === 'PreferDualStack' &&
    deepEqual(spec.clusterIPs, old.clusterIPs) &&
    deepEqual(spec.ipFamilies, old.ipFamilies)
  );
}

type Lists = Pick<ServiceSpec, 'clusterIPs' | 'ipFamilies'>;

/**
 * For an update to SingleStack, drops the second entry of `clusterIPs` and of `ipFamilies` if the update left that list
 * unchanged.
 */
function withoutSecond(spec: ServiceSpec, old: ServiceSpec): Lists {
  const cut = (field: keyof Lists): readonly string[] | undefined =>
    deepEqual(spec[field], old[field]) ? spec[field]?.slice(0, 1) : spec[field];
  return { clusterIPs: cut('clusterIPs'), ipFamilies: cut('ipFamilies') };
}

/** Returns the families listed in `ipFamilies`, followed by the families of any additional requested cluster IPs. */
function familiesOf(clusterIPs: readonly string[], ipFamilies: readonly string[]): readonly IpFamily[] {
  const asked = clusterIPs.filter((address) => address !== headless).map(ipFamilyOf);
  return [...ipFamilies, ...asked.slice(ipFamilies.length)] as IpFamily[];
}

type FamilyFields = Required<{ readonly [Field in keyof Lists | 'ipFamilyPolicy']: NonNullable<ServiceSpec[Field]> }>;

const fieldLabels = [
  ['clusterIPs', 'cluster IP', 'cluster IPs'],
  ['ipFamilies', 'IP family', 'IP families'],
] as const;

/** Returns errors if the number of cluster IPs or IP families contradicts `ipFamilyPolicy`. */
function countErrors(spec: FamilyFields, old: ServiceSpec | undefined): readonly FieldError[] {
  const { ipFamilyPolicy } = spec;
  const reject = (detail: string): FieldError => invalidField('spec.ipFamilyPolicy', ipFamilyPolicy, detail);
  return fieldLabels.flatMap(([field, one, many]) => {
    const [now, before] = [spec[field], old?.[field] ?? []];
    if (ipFamilyPolicy === singleStack) {
      return now.length === 2
        ? [reject(`must be 'RequireDualStack' or 'PreferDualStack' when multiple ${many} are specified`)]
        : [];
    }
    const isReduced = now.length > 0 && now.length < before.length && now[0] === before[0];
    return isReduced ? [reject(`must be 'SingleStack' to release the secondary ${one}`)] : [];
  });
}

/** Returns errors if the Service requests an IP family, or dual-stack, that the cluster is not configured for. */
function configurationErrors(
  { ipFamilyPolicy, clusterIPs, ipFamilies }: FamilyFields,
  configured: readonly IpFamily[],
): readonly FieldError[] {
  const isMissing = (family: string): boolean => !configured.some((one) => one === family);
  return [
    ...clusterIPs.flatMap((address, index) =>
      address !== headless && index >= ipFamilies.length && isMissing(ipFamilyOf(address))
        ? [
            invalidField(
              `spec.clusterIPs[${index}]`,
              clusterIPs,
              `${ipFamilyOf(address)} is not configured on this cluster`,
            ),
          ]
        : [],
    ),
    ...(ipFamilyPolicy === requireDualStack && configured.length < 2
      ? [invalidField('spec.ipFamilyPolicy', ipFamilyPolicy, 'this cluster is not configured for dual-stack services')]
      : []),
    ...ipFamilies.flatMap((family, index) =>
      isMissing(family) ? [invalidField(`spec.ipFamilies[${index}]`, family, 'not configured on this cluster')] : [],
    ),
  ];
}
