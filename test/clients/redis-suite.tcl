# Runs Redis's tests/test_helper.tcl on the stopped clock of redis-suite.test.ts, which listens on
# CLOCK_PORT. `after` advances that clock, and `clock` reads it.

# The helper starts this script again for the client, which runs the tests.
if {"--client" in $argv} {
    set clock_socket [socket 127.0.0.1 $env(CLOCK_PORT)]
    fconfigure $clock_socket -buffering line -translation lf

    proc advance_clock {ms} {
        puts $::clock_socket $ms
        gets $::clock_socket ::now_ms
    }
    advance_clock 0

    rename after real_after
    proc after {ms args} {
        if {[llength $args] > 0} { return [real_after $ms {*}$args] }
        advance_clock $ms
        # Short pauses are those of loops that poll the server.
        if {$ms <= 100} { real_after $ms }
    }

    rename clock real_clock
    proc clock {unit args} {
        switch -- $unit {
            milliseconds { set ::now_ms }
            seconds { expr {$::now_ms / 1000} }
            default { real_clock $unit {*}$args }
        }
    }
}

eval [read [open tests/test_helper.tcl]]
