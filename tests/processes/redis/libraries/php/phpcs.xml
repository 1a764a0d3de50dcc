<?xml version="1.0"?>
<ruleset name="Starling">
    <file>.</file>
    <rule ref="PSR12">
        <!-- These are programs, which both declare functions and call them. -->
        <exclude name="PSR1.Files.SideEffects"/>
    </rule>
    <rule ref="Generic.Files.LineLength">
        <properties>
            <property name="lineLimit" value="100"/>
        </properties>
    </rule>
</ruleset>
