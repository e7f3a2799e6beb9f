exports.connect = require('conflux/client').connect
exports.useConflux = require('conflux/react').useConflux
