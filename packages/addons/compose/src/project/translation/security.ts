/**
 * Translates the keys of a Compose service that grant or restrict privileges. A privilege that cannot be granted
 * produces a warning. A restriction that cannot be applied is an error, because the service would otherwise run with
 * more privileges than its author intended.
 */
import type { Task } from '../../stack-service/stack-service.ts';
import { type Subject, givenEntries, unlessEmpty } from './subject.ts';

export function translateSecurity(subject: Subject): Partial<Task> {
  const { service, warn } = subject;
  checkIsolation(subject);
  const groups = givenEntries(service.group_add)?.flatMap((group) =>
    /^\d+$/.test(group) ? Number(group) : (warn('group_add', `${group} is ignored: use the numeric group ID`) ?? []),
  );
  return {
    user: service.user || undefined,
    groups: unlessEmpty(groups),
    readOnly: service.read_only,
    privileged: service.privileged,
    capAdd: givenEntries(service.cap_add),
    capDrop: givenEntries(service.cap_drop),
    hostNamespaces: unlessEmpty((['pid', 'ipc'] as const).filter((kind) => service[kind] === 'host')),
    ...securityOptionsOf(subject),
  };
}

function checkIsolation({ service, warn, refuse }: Subject): void {
  const { runtime, isolation, userns_mode: users, cgroup, uts, network_mode: network } = service;
  if (runtime === 'nvidia') warn('runtime', 'ignored: the service gets no GPU');
  else if (runtime && !/^(runc|crun|io\.containerd\.runc\.v2)$/.test(runtime))
    refuse('runtime', `not supported, and the service would run without the isolation of ${runtime}`);
  if (isolation && isolation !== 'default') refuse('isolation', 'Linux has only the isolation "default"');
  if (users && users !== 'host' && users !== 'keep-id')
    refuse('userns_mode', `${users} is not supported, and the service would run with other user ids than it asks for`);
  if (cgroup === 'host') warn('cgroup', 'ignored: the service sees only its own cgroup');
  if (uts && network !== 'host') warn('uts', 'ignored: the service has a hostname of its own');
  for (const kind of ['pid', 'ipc'] as const) {
    if (!['', 'host', 'private', 'shareable'].includes(service[kind] ?? ''))
      warn(kind, `ignored: the service has a ${kind.toUpperCase()} namespace of its own`);
  }
}

function securityOptionsOf({ service, warn, refuse }: Subject): Pick<Task, 'noNewPrivileges' | 'unconfined'> {
  const unconfined = new Set<'seccomp' | 'apparmor'>();
  let noNewPrivileges = false;
  for (const option of givenEntries(service.security_opt) ?? []) {
    const [, key, value = ''] = /^([^:=]*)(?:[:=](.*))?$/s.exec(option) ?? [];
    if (key === 'no-new-privileges') {
      noNewPrivileges = /^(1|t|true|)$/i.test(value);
      if (!noNewPrivileges && !/^(0|f|false)$/i.test(value)) refuse('security_opt', `${option} must be true or false`);
    } else if (key === 'seccomp' || key === 'apparmor') {
      if (value === 'unconfined') unconfined.add(key);
      else if (key === 'apparmor' || value !== 'builtin')
        refuse('security_opt', `the service would run without the profile of ${option}`);
    } else if (key === 'mask' || (key === 'label' && !/^(disable|type[:=](spc|container_runtime)_t)$/.test(value)))
      refuse('security_opt', `the service would run without the confinement of ${option}`);
    // `label=disable` needs no warning, because containers have no SELinux labels here anyway.
    else if (key !== 'label' || value !== 'disable') warn('security_opt', `${option} is ignored: not supported`);
  }
  if (noNewPrivileges && service.privileged)
    refuse('security_opt', "no-new-privileges can't be applied to a privileged service");
  return { noNewPrivileges: noNewPrivileges || undefined, unconfined: unlessEmpty([...unconfined]) };
}
