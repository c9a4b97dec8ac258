// Submits the forms of a member, who has the fewest.

const forms = require('./forms');

module.exports = (scenario) => forms(scenario, 'member');
