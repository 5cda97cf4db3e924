/**
 * Lists the Compose keys that the translation or the image build supports. Any other key that is set produces a
 * warning, so a key that is added to the loader is never silently ignored.
 */
import { isRecord } from '@flotilla/base';
import { isZero } from '../loader/shapes.ts';

/**
 * A tree of supported keys. `true` covers a key and everything under it, and a nested object lists the supported
 * subkeys. `*` matches any key. For a list, the tree applies to each item.
 */
interface Keys {
  readonly [key: string]: true | Keys;
}

const all = (names: string): Keys => Object.fromEntries(names.split(/\s+/).map((name) => [name, true]));

const fileReference = all('source target uid gid mode');
const service: Keys = {
  ...all(`annotations attach cap_add cap_drop cgroup command container_name cpu_period cpu_quota cpu_shares cpus depends_on devices dns
    dns_opt dns_search domainname entrypoint environment expose extra_hosts group_add hostname image init ipc isolation label_file
    labels links logging mem_limit mem_reservation network_mode pid pids_limit platform ports post_start pre_start pre_stop privileged profiles
    pull_policy read_only restart runtime scale security_opt shm_size stdin_open stop_grace_period stop_signal sysctls tmpfs tty
    ulimits user userns_mode uts volumes_from working_dir`),
  build: {
    // `cache_from` is listed although it is not implemented. It would only speed up the build, so ignoring it needs no
    // warning.
    ...all(`additional_contexts args cache_from context dockerfile dockerfile_inline isolation labels network no_cache no_cache_filter
      platforms pull tags target`),
    secrets: all('source target'),
  },
  configs: fileReference,
  secrets: fileReference,
  deploy: {
    ...all('endpoint_mode labels mode placement replicas rollback_config update_config'),
    resources: { limits: all('cpus memory pids'), reservations: all('cpus memory') },
    restart_policy: all('condition max_attempts'),
  },
  develop: {
    watch: {
      ...all('action ignore include initial_sync path target x-initialSync'),
      exec: all('command environment working_dir'),
    },
  },
  healthcheck: all('disable interval retries start_interval start_period test timeout'),
  networks: { '*': all('aliases ipv4_address') },
  volumes: {
    ...all('consistency read_only source target type'),
    // `selinux` (`:z`) is accepted without a warning. Containers have no SELinux labels here, so there is nothing to
    // relabel.
    bind: all('create_host_path propagation recursive selinux'),
    tmpfs: all('mode size'),
    volume: all('nocopy subpath'),
  },
};

const honored: Keys = {
  services: { '*': service },
  networks: {
    '*': {
      ...all('attachable driver driver_opts enable_ipv4 enable_ipv6 external internal name'),
      ipam: all('config driver'),
    },
  },
  volumes: { '*': all('driver driver_opts external labels name') },
  secrets: { '*': all('environment external file labels name') },
  configs: { '*': all('content environment external file labels name') },
};

/** Returns the paths of all keys that are set in `value` but are not supported. */
export function ignoredKeys(value: unknown, keys: Keys = honored): readonly (readonly string[])[] {
  if (Array.isArray(value)) return value.flatMap((item) => ignoredKeys(item, keys));
  return Object.entries(isRecord(value) ? value : {}).flatMap(([key, child]) => {
    const below = keys['*'] ?? keys[key];
    // Zero and empty values count as unset, except for `mem_swappiness`, where 0 is an explicit setting.
    if (below === true || (isZero(child) && key !== 'mem_swappiness')) return [];
    return below ? ignoredKeys(child, below).map((path) => [key, ...path]) : [[key]];
  });
}
