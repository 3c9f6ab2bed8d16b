//! Reports the memory of the core's tables and of the driver's buffers.

use zmesh_core::core::Core;
use zmesh_core::memory::Usage;

use super::Driver;

impl Driver {
    /// The memory of the data thread's tables and buffers whose budgets have no setting of their
    /// own.
    pub fn tables(&self) -> Vec<Usage> {
        let mut tables = self.read(Core::tables);
        tables.push(Usage::new("read_ahead", self.ahead.get(), self.max_ahead));
        tables.push(self.incomplete.usage());
        tables.push(self.sealed.usage());
        let tunnels = self.tunnels.ahead_bytes().get();
        tables.push(Usage::new(
            "tunnels",
            tunnels,
            self.read(Core::tunnel_budget),
        ));
        tables
    }
}
