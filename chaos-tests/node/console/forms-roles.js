// Submits every form with every role.

const forms = require('./forms');

module.exports = (scenario) => forms(scenario, () => true);
