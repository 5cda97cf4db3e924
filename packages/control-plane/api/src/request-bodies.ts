/** Models of what requests carry beside the objects of kinds. */
import { modelOf } from './schema/model-of.ts';

export const bindingModel = modelOf('core/v1', 'Binding');
export const deleteOptionsModel = modelOf('meta/v1', 'DeleteOptions');
export const evictionModel = modelOf('policy/v1', 'Eviction');
export const tokenRequestModel = modelOf('authentication/v1', 'TokenRequest');

/**
 * The options of connect subresources such as exec. Clients send them as query parameters; admission sees them as
 * objects.
 */
export const connectOptionsModels = {
  NodeProxyOptions: modelOf('core/v1', 'NodeProxyOptions'),
  PodAttachOptions: modelOf('core/v1', 'PodAttachOptions'),
  PodExecOptions: modelOf('core/v1', 'PodExecOptions'),
  PodPortForwardOptions: modelOf('core/v1', 'PodPortForwardOptions'),
  PodProxyOptions: modelOf('core/v1', 'PodProxyOptions'),
  ServiceProxyOptions: modelOf('core/v1', 'ServiceProxyOptions'),
} as const;
