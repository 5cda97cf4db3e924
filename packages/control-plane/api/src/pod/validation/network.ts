/** Validation of a pod's host name and DNS settings. */
import type { PodSpec } from '../../object.ts';
import { forbidden, invalidField, requiredField, tooLong, type FieldError } from '../../field-error.ts';
import { ipErrors } from '../../validation/addresses.ts';
import { checkEach, requireOneOf, optionalFormatted } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems, searchDomainProblems } from '../../validation/names.ts';

const dnsPolicies = ['ClusterFirstWithHostNet', 'ClusterFirst', 'Default', 'None'];

/** Limits of the DNS resolver on the nameservers and search domains in resolv.conf. */
const maxNameservers = 3;
const maxSearches = 32;
const maxSearchCharacters = 2048;

function dnsConfigErrors({ dnsConfig, dnsPolicy }: PodSpec, path: string): readonly FieldError[] {
  const { nameservers = [], searches = [], options } = dnsConfig ?? {};
  if (dnsPolicy === 'None' && !dnsConfig) {
    return [requiredField(path, 'must provide `dnsConfig` when `dnsPolicy` is None')];
  }
  if (dnsPolicy === 'None' && nameservers.length === 0) {
    return [requiredField(`${path}.nameservers`, 'must provide at least one DNS nameserver when `dnsPolicy` is None')];
  }
  const tooMuch = (field: string, values: readonly string[], max: string): FieldError =>
    invalidField(`${path}.${field}`, values, `must not have more than ${max}`);
  return [
    ...(nameservers.length > maxNameservers
      ? [tooMuch('nameservers', nameservers, `${maxNameservers} nameservers`)]
      : []),
    ...checkEach(nameservers, `${path}.nameservers`, (server, at) => ipErrors(at, server)),
    ...(searches.length > maxSearches ? [tooMuch('searches', searches, `${maxSearches} search paths`)] : []),
    ...(searches.join(' ').length > maxSearchCharacters
      ? [tooMuch('searches', searches, `${maxSearchCharacters} characters (including spaces) in the search list`)]
      : []),
    ...checkEach(searches, `${path}.searches`, (search, at) => {
      const domain = search.replace(/\.$/u, '');
      return search === '.' ? [] : invalidAll(at, domain, searchDomainProblems(domain));
    }),
    ...checkEach(options, `${path}.options`, ({ name = '' }, at) =>
      name === '' ? [requiredField(at, 'must not be empty')] : [],
    ),
  ];
}

/** Maximum length of a host name on Linux. */
const hostnameMaxLength = 64;

function hostnameErrors({ hostnameOverride, setHostnameAsFQDN, hostNetwork }: PodSpec, path: string) {
  if (hostnameOverride === undefined) return [];
  const field = `${path}.hostnameOverride`;
  return [
    ...(setHostnameAsFQDN === true ? [forbidden(field, 'may not be specified when setHostnameAsFQDN is true')] : []),
    ...(hostNetwork === true ? [forbidden(field, 'may not be specified when hostNetwork is true')] : []),
    ...(hostnameOverride.length > hostnameMaxLength ? [tooLong(field, hostnameMaxLength)] : []),
    ...invalidAll(field, hostnameOverride, dnsSubdomainProblems(hostnameOverride)),
  ];
}

/**
 * Checks that each `hostPort` equals its `containerPort` if the pod uses the host network. A template may omit
 * `hostPort`, because the field is defaulted only in pods.
 */
export function validateHostPorts(
  { hostNetwork, containers }: PodSpec,
  path: string,
  { isPod }: { readonly isPod: boolean },
): readonly FieldError[] {
  if (hostNetwork !== true) return [];
  return checkEach(containers, `${path}.containers`, ({ ports }, at) =>
    checkEach(ports, `${at}.ports`, ({ hostPort = 0, containerPort }, portPath) =>
      hostPort === containerPort || (hostPort === 0 && !isPod)
        ? []
        : [invalidField(`${portPath}.hostPort`, hostPort, 'must match `containerPort` when `hostNetwork` is true')],
    ),
  );
}

export function validateNetworking(spec: PodSpec, path: string): readonly FieldError[] {
  return [
    ...requireOneOf(`${path}.dnsPolicy`, spec.dnsPolicy, dnsPolicies),
    ...dnsConfigErrors(spec, `${path}.dnsConfig`),
    ...hostnameErrors(spec, path),
    ...optionalFormatted(`${path}.hostname`, spec.hostname, dnsLabelProblems),
    ...optionalFormatted(`${path}.subdomain`, spec.subdomain, dnsLabelProblems),
    ...checkEach(spec.hostAliases, `${path}.hostAliases`, ({ ip, hostnames }, at) => [
      ...ipErrors(`${at}.ip`, ip),
      ...checkEach(hostnames, `${at}.hostnames`, (name, nameAt) =>
        invalidAll(nameAt, name, dnsSubdomainProblems(name)),
      ),
    ]),
  ];
}
