/** The keys that take effect. Any other key that is set gets a warning, so a key that the loader learns is never silently ignored. */
import { isRecord } from '@flotilla/base';
import { isZero } from '../loader/shapes.ts';

/** A key with all below it, or some of its own keys. `*` stands for any key, and lists are looked through. */
interface Keys {
  readonly [key: string]: true | Keys;
}

const all = (names: string): Keys => Object.fromEntries(names.split(/\s+/).map((name) => [name, true]));

const resources = all('cpus memory');
const fileReference = all('source target mode');
const service: Keys = {
  ...all(`annotations attach cap_add cap_drop command container_name cpus depends_on dns_search entrypoint environment expose
    extra_hosts group_add hostname image label_file labels links mem_limit mem_reservation network_mode ports privileged profiles
    pull_policy read_only restart scale security_opt shm_size stdin_open stop_grace_period tmpfs tty user working_dir`),
  build: {
    ...all('args context dockerfile dockerfile_inline labels no_cache pull tags target'),
    secrets: all('source target'),
  },
  configs: fileReference,
  secrets: fileReference,
  deploy: {
    ...all('endpoint_mode labels mode placement replicas rollback_config update_config'),
    resources: { limits: resources, reservations: resources },
    restart_policy: all('condition max_attempts'),
  },
  develop: {
    watch: { ...all('action ignore include initial_sync path target'), exec: all('command environment working_dir') },
  },
  healthcheck: all('disable interval retries start_period test timeout'),
  networks: { '*': all('aliases') },
  volumes: {
    ...all('consistency read_only source target type'),
    bind: all('create_host_path'),
    tmpfs: all('size'),
    volume: all('nocopy subpath'),
  },
};

const honored: Keys = {
  services: { '*': service },
  networks: { '*': all('driver external internal name') },
  volumes: { '*': all('driver driver_opts external labels name') },
  secrets: { '*': all('environment external file labels name') },
  configs: { '*': all('content environment external file labels name') },
};

/** Returns the paths of the keys that are set and have no effect. */
export function ignoredKeys(value: unknown, keys: Keys = honored): readonly (readonly string[])[] {
  if (Array.isArray(value)) return value.flatMap((item) => ignoredKeys(item, keys));
  return Object.entries(isRecord(value) ? value : {}).flatMap(([key, child]) => {
    const below = keys['*'] ?? keys[key];
    if (below === true || isZero(child)) return [];
    return below ? ignoredKeys(child, below).map((path) => [key, ...path]) : [[key]];
  });
}
