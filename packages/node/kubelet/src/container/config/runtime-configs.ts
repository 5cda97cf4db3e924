/**
 * Generates the CRI configs of sandboxes and containers. This is where a pod's spec meets the node: it resolves the
 * environment through the API server, and writes the files that the kubelet mounts into every container.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Container, Pod } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { ContainerConfig, Image, NodeRuntime, PodSandboxConfig } from '@flotilla/cri';
import { applyEdits } from '../../devices/container-edits.ts';
import type { DeviceManager } from '../../devices/device-manager.ts';
import type { NodeDescription } from '../../node/node-description.ts';
import { readConfigObject } from '../../pod/config-objects.ts';
import { probesFromImageHealthcheck, isFirst, withoutStaleImageVolumes } from '../../pod/docker-annotations.ts';
import { podIdentityOf, podLogDirectory } from '../../pod/pod-identity.ts';
import type { SandboxView } from '../../pod/pod-view.ts';
import { terminationMount } from '../../pod/termination-message.ts';
import { prepareMountPoints } from '../../volume/mounts.ts';
import type { VolumePaths } from '../../volume/pod-volumes.ts';
import type { KeptLayers } from '../../volume/kept-layers.ts';
import { type ContainerInput, containerConfig, sandboxConfig } from './container-config.ts';
import type { NodeDns } from './dns-config.ts';
import { containerEnvironment } from './environment.ts';
import { hostsMount, podNames, type PodNames } from './host-names.ts';
import { withoutSecrets } from '../../pod/secret-references.ts';
import { checkNonRoot } from './security-context.ts';
import type { ServiceCache } from './service-variables.ts';

export interface RuntimeConfigs {
  /** @throws OperatingError `SANDBOX_CONFIG` */
  forSandbox(pod: Pod, attempt: number): PodSandboxConfig;
  /** @throws OperatingError `CONTAINER_CONFIG` */
  forContainer(request: ContainerConfigRequest, signal: AbortSignal): Promise<ContainerConfig>;
}

export interface RuntimeConfigsOptions {
  readonly client: ApiClient;
  readonly services: ServiceCache;
  readonly node: NodeDescription;
  readonly dns: NodeDns | undefined;
  readonly devices: Pick<DeviceManager, 'prepare'>;
  readonly podsDirectory: string;
  readonly logsDirectory: string;
  readonly seccompDefault: boolean;
  /** Undefined if the runtime can't keep a writable layer. */
  readonly keptLayers: KeptLayers | undefined;
  readonly plainProcesses: NodeRuntime['plainProcesses'];
}

/** One start of one container. */
export interface ContainerStart {
  readonly container: Container;
  readonly attempt: number;
  /** ID of the container whose PID namespace an ephemeral container joins. */
  readonly targetId?: string;
}

interface ContainerConfigRequest extends ContainerStart {
  readonly pod: Pod;
  readonly sandbox: SandboxView;
  readonly sandboxConfig: PodSandboxConfig;
  readonly volumes: VolumePaths;
  /** Name of an image volume → image ID. */
  readonly volumeImages: ReadonlyMap<string, string>;
  readonly imageRef: string;
  readonly image?: Image | undefined;
}

export function createRuntimeConfigs(options: RuntimeConfigsOptions): RuntimeConfigs {
  const { client, services, node, dns, podsDirectory, logsDirectory, seccompDefault, plainProcesses } = options;
  const namesOf = (pod: Pod): PodNames =>
    podNames(pod, { nodeHostname: node.hostname, clusterDomain: dns?.clusterDomain ?? 'cluster.local' });

  /** Expands the variables, and creates the directories that the mounts need. */
  const prepare = (input: ContainerInput, image: Image | undefined): ContainerConfig => {
    try {
      const config = containerConfig(input);
      const mounts = withoutStaleImageVolumes(input.pod, config.mounts, image);
      if (!plainProcesses) prepareMountPoints(mounts, input);
      return { ...config, mounts };
    } catch (error) {
      throw withoutSecrets(error, input.container);
    }
  };

  return {
    forSandbox(pod, attempt) {
      // The pod's directory marks its logs as this kubelet's, so it must exist before them.
      mkdirSync(join(podsDirectory, podIdentityOf(pod).uid), { recursive: true });
      const logDirectory = podLogDirectory(logsDirectory, pod);
      return sandboxConfig({ pod, attempt, hostname: namesOf(pod).hostname, logDirectory, dns });
    },
    async forContainer(request, signal) {
      const { pod, container, attempt, targetId, sandbox, volumes, volumeImages, imageRef, image } = request;
      checkNonRoot(pod, container, { image, defaultUser: plainProcesses?.user ?? 0 });
      const ownVariables = await containerEnvironment(container, {
        pod,
        placement: { ...node, podAddresses: sandbox.addresses },
        volumes,
        services: await services.listSynced(),
        read: (name) => readConfigObject(client, name, signal),
      });
      const edits = await options.devices.prepare(pod, container, signal);
      const variables = new Map([...Object.entries(edits.variables), ...ownVariables]);
      const hosts = { podsDirectory, pod, addresses: sandbox.addresses, aliases: namesOf(pod).aliases };
      const ownMounts = [terminationMount(podsDirectory, container, { pod, attempt }), ...hostsMount(container, hosts)];
      const ofPod = request.sandboxConfig.linux?.security_context?.namespace_options;
      const namespaces = targetId === undefined ? undefined : { ...ofPod, pid: 'TARGET' as const, target_id: targetId };
      const input = { pod, container, attempt, imageRef, variables, volumes, volumeImages, ownMounts, namespaces };
      const imageProbes = probesFromImageHealthcheck(pod, container, image);
      const config = prepare({ ...input, imageProbes, machineMemoryBytes: node.memoryBytes, seccompDefault }, image);
      const keptLayer =
        image && isFirst(pod, container) ? await options.keptLayers?.acquire(pod, image.id, signal) : undefined;
      return { ...applyEdits(config, edits), ...(keptLayer !== undefined && { kept_layer: keptLayer }) };
    },
  };
}
