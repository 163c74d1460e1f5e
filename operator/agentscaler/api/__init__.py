"""The AgentDeployment API: the v1alpha1 models, conditions and reasons, and the CRD generated from them."""
