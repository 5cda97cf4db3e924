/**
 * Defines the messages and services of the device plugin API. This is a separate package entry point, because only a
 * node with a device plugin needs them.
 */
import { v1beta1 as api } from '../gen/device-plugin.js';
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
