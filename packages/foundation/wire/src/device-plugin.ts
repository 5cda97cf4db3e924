/**
 * Defines the messages and services of device plugins and DRA drivers. This is a separate package entry point, because
 * only a node with devices needs them.
 */
import { v1beta1 as api } from '../gen/device-plugin.js';
import { v1 as health, k8s } from '../gen/dra.js';
import { serverStream, unaryMethod } from './rpc/service.ts';

/** The methods of the `v1beta1.Registration` gRPC service, through which a device plugin registers with the kubelet. */
export const deviceRegistrationService = {
  Register: unaryMethod('/v1beta1.Registration/Register', api.RegisterRequest, api.Empty),
} as const;

/** The methods of the `v1beta1.DevicePlugin` gRPC service. */
export const devicePluginService = {
  GetDevicePluginOptions: unaryMethod(
    '/v1beta1.DevicePlugin/GetDevicePluginOptions',
    api.Empty,
    api.DevicePluginOptions,
  ),
  ListAndWatch: serverStream('/v1beta1.DevicePlugin/ListAndWatch', api.Empty, api.ListAndWatchResponse),
  GetPreferredAllocation: unaryMethod(
    '/v1beta1.DevicePlugin/GetPreferredAllocation',
    api.PreferredAllocationRequest,
    api.PreferredAllocationResponse,
  ),
  Allocate: unaryMethod('/v1beta1.DevicePlugin/Allocate', api.AllocateRequest, api.AllocateResponse),
  PreStartContainer: unaryMethod('/v1beta1.DevicePlugin/PreStartContainer', api.PreStartContainerRequest, api.Empty),
} as const;

const { ClaimsRequest, PrepareResponse, UnprepareResponse } = k8s.io.kubelet.pkg.apis.dra.v1;

export const { HealthStatus } = health;

/** Returns the methods of one version of the `DRAPlugin` gRPC service. */
export function draPluginService(version: 'v1' | 'v1beta1') {
  const path = `/k8s.io.kubelet.pkg.apis.dra.${version}.DRAPlugin`;
  return {
    NodePrepareResources: unaryMethod(`${path}/NodePrepareResources`, ClaimsRequest, PrepareResponse),
    NodeUnprepareResources: unaryMethod(`${path}/NodeUnprepareResources`, ClaimsRequest, UnprepareResponse),
  } as const;
}

/** Returns the methods of one version of the `DRAResourceHealth` gRPC service. */
export function draHealthService(version: 'v1' | 'v1alpha1') {
  const path = `/${version}.DRAResourceHealth/NodeWatchResources`;
  return { NodeWatchResources: serverStream(path, health.WatchRequest, health.HealthReport) } as const;
}
