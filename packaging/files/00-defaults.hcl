# The package's defaults. The agent reads this file first, so a setting in any of your files replaces them.

# `systemctl restart serai` takes nothing out of the catalog. `serai leave` removes a machine.
leave_on_terminate = false
