export default { serverExternalPackages: ['conflux'] }
