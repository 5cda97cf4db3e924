/** Reads the facts about this machine that its Node object states. */
import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism, hostname, release, totalmem } from 'node:os';
import { canonicalQuantity, type NodeSystemInfo } from '@flotilla/api';
import { nodeArchitecture, nodeOperatingSystem, readBootId } from '@flotilla/linux';
import { diskUsage } from '../stats/machine-usage.ts';

export interface Capacity {
  readonly [resource: string]: string;
  readonly cpu: string;
  readonly memory: string;
  readonly pods: string;
  readonly 'ephemeral-storage': string;
}

export const machineHostname = hostname().toLowerCase();

export function machineCapacity({
  maxPods,
  directory,
}: {
  readonly maxPods: number;
  readonly directory: string;
}): Capacity {
  return {
    cpu: String(availableParallelism()),
    memory: canonicalQuantity(`${Math.floor(totalmem() / 1024)}Ki`),
    pods: String(maxPods),
    'ephemeral-storage': canonicalQuantity(`${Math.floor(diskUsage(directory).capacity / 1024)}Ki`),
  };
}

export function systemInfo(versions: { readonly kubelet: string; readonly runtime: string }): NodeSystemInfo {
  const machineID = existsSync('/etc/machine-id') ? readFileSync('/etc/machine-id', 'utf8').trim() : '';
  return {
    architecture: nodeArchitecture,
    operatingSystem: nodeOperatingSystem,
    bootID: readBootId(),
    kernelVersion: release(),
    machineID,
    systemUUID: machineID,
    osImage: osImage(),
    containerRuntimeVersion: versions.runtime,
    kubeletVersion: versions.kubelet,
    kubeProxyVersion: '',
  };
}

function osImage(): string {
  const path = '/etc/os-release';
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return /^PRETTY_NAME="?([^"\n]*)"?$/m.exec(text)?.[1] ?? nodeOperatingSystem;
}
