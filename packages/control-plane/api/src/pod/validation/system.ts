/** Validation of the host namespace settings of a pod, and of the fields that are specific to Linux or Windows. */
import type { PodSpec, WindowsSecurityContextOptions } from '../../object.ts';
import {
  collectErrors,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
  type FieldError,
} from '../../field-error.ts';
import { givenFormatted } from '../../validation/checks.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { allContainers, hasHostUsers } from '../context.ts';

/** Checks that a pod with its own user namespace (`hostUsers: false`) uses no host namespaces and no block devices. */
export function validateHostUsers(spec: PodSpec, path: string): readonly FieldError[] {
  if (hasHostUsers(spec)) return [];
  const detail = 'when `hostUsers` is false';
  return [
    ...(spec.hostNetwork === true ? [forbidden(`${path}.hostNetwork`, detail)] : []),
    ...(spec.hostPID === true ? [forbidden(`${path}.HostPID`, detail)] : []),
    ...(spec.hostIPC === true ? [forbidden(`${path}.HostIPC`, detail)] : []),
    ...allContainers(spec, path).flatMap(([{ volumeDevices = [] }, at]) =>
      volumeDevices.length > 0 ? [forbidden(`${at}.volumeDevices`, detail)] : [],
    ),
  ];
}

const neverOnWindows = {
  spec: ['hostUsers', 'hostPID', 'hostIPC', 'shareProcessNamespace'],
  pod: [
    'appArmorProfile',
    'seLinuxOptions',
    'seccompProfile',
    'fsGroup',
    'fsGroupChangePolicy',
    'sysctls',
    'runAsUser',
    'runAsGroup',
    'supplementalGroups',
    'supplementalGroupsPolicy',
    'seLinuxChangePolicy',
  ],
  container: [
    'appArmorProfile',
    'seLinuxOptions',
    'seccompProfile',
    'capabilities',
    'readOnlyRootFilesystem',
    'privileged',
    'allowPrivilegeEscalation',
    'procMount',
    'runAsUser',
    'runAsGroup',
  ],
} as const;

/** Returns a Forbidden error for each field in `names` that is set in `object`. */
function forbiddenFields(
  object: object,
  path: string,
  names: readonly string[],
  detail: string,
): readonly FieldError[] {
  return names
    .filter((name) => Reflect.get(object, name) !== undefined)
    .map((name) => forbidden(`${path}.${name}`, detail));
}

/** Checks that a pod with `spec.os` sets no field that is specific to the other operating system. */
export function validateSystem(spec: PodSpec, path: string): readonly FieldError[] {
  const { os, securityContext: ofPod = {} } = spec;
  if (!os) return [];
  if (os.name === '') return [requiredField(`${path}.os.name`)];
  if (os.name !== 'linux' && os.name !== 'windows') return [notSupported(`${path}.os`, os.name, ['linux', 'windows'])];
  const onWindows = os.name === 'windows';
  const detail = onWindows ? 'cannot be set for a windows pod' : 'windows options cannot be set for a linux pod';
  const onlyElsewhere = onWindows
    ? neverOnWindows
    : { spec: [], pod: ['windowsOptions'], container: ['windowsOptions'] };
  return [
    ...forbiddenFields(ofPod, `${path}.securityContext`, onlyElsewhere.pod, detail),
    ...forbiddenFields(spec, path, onlyElsewhere.spec, detail),
    ...allContainers(spec, path).flatMap(([{ securityContext = {} }, at]) =>
      forbiddenFields(securityContext, `${at}.securityContext`, onlyElsewhere.container, detail),
    ),
  ];
}

const credentialsMaxBytes = 64 * 1024;
const domainMaxLength = 255;
const userMaxLength = 104;
const netBiosName = /^[^\\/:*?"<>|.][^\\/:*?"<>|]{0,14}$/u;
const dnsLabel = /^[a-zA-Z\d](?:[-a-zA-Z\d]{0,61}[a-zA-Z\d])?$/u;

function credentialProblems(credentials: string): readonly string[] {
  if (credentials === '') return ['gmsaCredentialSpec cannot be an empty string'];
  return Buffer.byteLength(credentials) > credentialsMaxBytes ? ['gmsaCredentialSpec size must be under 64 KiB'] : [];
}

/** Validates a Windows `runAsUserName`, which has the form `USER` or `DOMAIN\USER`. */
function userNameProblems(name: string): readonly string[] {
  if (name === '') return ['runAsUserName cannot be an empty string'];
  if (/\p{Cc}/u.test(name)) return ['runAsUserName cannot contain control characters'];
  const [user = '', domain, ...more] = name.split('\\').toReversed();
  if (more.length > 0) return ['runAsUserName cannot contain more than one backslash'];
  const isDomain =
    domain === undefined || netBiosName.test(domain) || domain.split('.').every((label) => dnsLabel.test(label));
  const rules = [
    [(domain ?? '').length > domainMaxLength, 'Domain length must be under 256 characters'],
    [!isDomain, "Domain doesn't match the NetBios nor the DNS format"],
    [user === '', 'User cannot be empty'],
    [user.length > userMaxLength, `User length must not be longer than ${userMaxLength} characters`],
    [/^[. ]+$/u.test(user), 'User cannot contain only periods or spaces'],
    [/["/:;|=,+*?<>@[\]]/u.test(user), 'User cannot contain the following characters: "/\\:;|=,+*?<>@[]'],
  ] as const;
  return rules.filter(([isBroken]) => isBroken).map(([, text]) => `runAsUserName's ${text}`);
}

function optionErrors(options: WindowsSecurityContextOptions | undefined, holderPath: string): readonly FieldError[] {
  if (!options) return [];
  const path = `${holderPath}.securityContext.windowsOptions`;
  return [
    ...givenFormatted(`${path}.gmsaCredentialSpecName`, options.gmsaCredentialSpecName, dnsSubdomainProblems),
    ...givenFormatted(`${path}.gmsaCredentialSpec`, options.gmsaCredentialSpec, credentialProblems),
    ...givenFormatted(`${path}.runAsUserName`, options.runAsUserName, userNameProblems),
  ];
}

/**
 * Checks that either all containers of a Windows pod are HostProcess containers or none are. A pod with HostProcess
 * containers must use the host network.
 */
function hostProcessErrors(spec: PodSpec, path: string): readonly FieldError[] {
  const ofPod = spec.securityContext?.windowsOptions?.hostProcess;
  const containers = allContainers(spec, path).map(([{ securityContext }, at]) => ({
    isHostProcess: securityContext?.windowsOptions?.hostProcess ?? ofPod ?? false,
    field: `${at}.securityContext.windowsOptions.hostProcess`,
  }));
  const count = containers.filter(({ isHostProcess }) => isHostProcess).length;
  const all = 'If pod contains any hostProcess containers then all containers must be HostProcess containers';
  return [
    ...collectErrors(containers, ({ isHostProcess, field }) =>
      ofPod === undefined || isHostProcess === ofPod
        ? []
        : [
            invalidField(
              field,
              isHostProcess,
              `pod hostProcess value must be identical if both are specified, was ${ofPod}`,
            ),
          ],
    ),
    ...(count > 0 && count < containers.length ? [invalidField(path, '', all)] : []),
    ...(count > 0 && spec.hostNetwork !== true
      ? [
          invalidField(
            `${path}.hostNetwork`,
            false,
            'hostNetwork must be true if pod contains any hostProcess containers',
          ),
        ]
      : []),
  ];
}

export function validateWindowsOptions(spec: PodSpec, path: string): readonly FieldError[] {
  const holders = [[spec], spec.initContainers, spec.containers, spec.ephemeralContainers];
  if (!holders.some((list) => list?.some(({ securityContext }) => securityContext?.windowsOptions))) return [];
  return [
    ...optionErrors(spec.securityContext?.windowsOptions, path),
    ...collectErrors(allContainers(spec, path), ([{ securityContext }, at]) =>
      optionErrors(securityContext?.windowsOptions, at),
    ),
    ...hostProcessErrors(spec, path),
  ];
}
